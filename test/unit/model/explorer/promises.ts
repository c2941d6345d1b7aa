/** What the product promises after how many faults. The explorer reports nothing else. */
import type { Violation } from "./ledger";
import { isEvent, type Command, type Event } from "./sequence";

const MAX_FAULTS_FOR_CONVENIENCE = 2;

const CONVENIENCE: readonly Violation["property"][] = [
  "writes resume",
  "a way out",
  "idempotence",
  "kept clients",
  "true status",
  "true preview",
  "one state",
];
const HARMLESS_EVENTS: readonly Event["name"][] = [
  "repair",
  "disable",
  "lead",
  "restore-names",
  "pin-names",
  "restore-addresses",
  "start-job",
  "stop-job",
];

/** Safety holds after any number of faults. */
export function violatesSafety({ property }: Violation): boolean {
  return ["durability", "one writer", "one owner", "safe status"].includes(property);
}

export function isConvenience(property: Violation["property"]): boolean {
  return CONVENIENCE.includes(property);
}

/**
 * Whether the property must hold after these commands. A fault is one event, on however many hosts. A kill counts, and so
 * does the loss of the state.
 */
export function isPromised(property: Violation["property"], commands: readonly Command[]): boolean {
  if (!isConvenience(property)) return true;
  const faults = commands.flatMap((command): Command[] => {
    if (command.interruption) return [command.interruption.event];
    return isEvent(command) || command.name === "lose-state" ? [command] : [];
  });
  const names = faults
    .map(({ name }) => name)
    .filter((name) => !HARMLESS_EVENTS.some((harmless) => harmless === name));
  return names.length <= MAX_FAULTS_FOR_CONVENIENCE && !names.includes("enable");
}
