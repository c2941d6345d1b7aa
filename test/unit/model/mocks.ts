/** Gives Jest the substitutes and the virtual clock. Import this before any module in core/. */
import { TIME_LIMIT_MS } from "./sample";
import { SUBSTITUTES } from "./substitutes";

for (const [name, substitute] of Object.entries(SUBSTITUTES)) {
  const path = name.startsWith("node:") ? name : `../../../${name}`;
  jest.doMock(path, () => substitute(() => jest.requireActual<never>(path)));
}

jest.setTimeout(TIME_LIMIT_MS);
jest.useFakeTimers({ doNotFake: ["nextTick", "setImmediate", "queueMicrotask", "hrtime"] });
