/** Gives Jest the substitutes and the virtual clock. Import this before any module in core/. */
import { constants, getPriority } from "node:os";
import { SUBSTITUTES } from "./substitutes";

/** `.ci/run` gives the model only idle CPU time, for which a test may have to wait. Stuck commands are detected in virtual time. */
const TIME_LIMIT_MS = getPriority() === constants.priority.PRIORITY_LOW ? 3_600_000 : 300_000;

for (const [name, substitute] of Object.entries(SUBSTITUTES)) {
  const path = name.startsWith("node:") ? name : `../../../${name}`;
  jest.doMock(path, () => substitute(() => jest.requireActual<never>(path)));
}

jest.setTimeout(TIME_LIMIT_MS);
jest.useFakeTimers({ doNotFake: ["nextTick", "setImmediate", "queueMicrotask", "hrtime"] });
