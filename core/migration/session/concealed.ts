/**
 * Keeps the secret arguments from leaving an operation by its three exits: the journal, the progress and the errors. A
 * user's command may print a secret, or have one in its own text. `report/conceal.ts` finds and replaces them.
 */
import type { Entry, JournalStore } from "../../engine/journal";
import { conceal } from "../../report/conceal";
import type { Caller } from "./progress";

/**
 * Names in an entry whose texts are only shown. All others stay: a password such as `zookeeper` may also be a part of a
 * name that a resumed run needs.
 */
const TEXTS = new Set(["reason", "because", "found", "expected", "matched", "stopped", "hints", "diff"]);

export function concealedJournal(store: JournalStore, secrets: readonly string[]): JournalStore {
  const inTexts = (value: unknown): unknown => {
    if (Array.isArray(value)) return value.map(inTexts);
    if (typeof value !== "object" || value === null) return value;
    // An object may hold more than texts: `found` of a plan is a map.
    const isText = (inner: unknown) => [inner].flat().every((one) => typeof one === "string");
    return Object.fromEntries(
      Object.entries(value).map(([name, inner]: [string, unknown]) => [
        name,
        TEXTS.has(name) && isText(inner) ? conceal(inner, secrets) : inTexts(inner),
      ]),
    );
  };
  return {
    read: () => store.read(),
    append: (entries) => store.append(entries.map((entry) => inTexts(entry) as Entry)),
  };
}

export function concealedProgress(caller: Caller, secrets: readonly string[]): Caller {
  return {
    ...caller,
    say: (line) => caller.say(conceal(line, secrets)),
    show: (line) => (caller.show ?? caller.say)(conceal(line, secrets)),
  };
}

/** Changes the error itself and its causes, so that callers still know them by their classes. */
export function concealError(error: unknown, secrets: readonly string[]): void {
  if (!(error instanceof Error)) return;
  for (const name of ["message", "stack", "problems", "output", "command", "reason", "fix", "facts"]) {
    if (name in error) Reflect.set(error, name, conceal(Reflect.get(error, name), secrets));
  }
  concealError(error.cause, secrets);
}
