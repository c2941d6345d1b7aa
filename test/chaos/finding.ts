/** What the explorer looks for; each kind is a column of its table. */
export type Kind = "lost" | "split brain" | "stuck" | "history" | "half written" | "left over" | "fatal";
export const KINDS: readonly Kind[] = [
  "lost",
  "split brain",
  "stuck",
  "history",
  "half written",
  "left over",
  "fatal",
];

/** Exit code of the explorer if it has found something. 1 means that the explorer itself failed. */
export const FOUND = 3;

export interface Observation {
  readonly kind: Kind;
  readonly what: string;
}

/** Runs a check. If it throws, that is a finding of this kind. */
export async function found(kind: Kind, observe: () => Promise<void>): Promise<Observation[]> {
  try {
    await observe();
    return [];
  } catch (error) {
    return [{ kind, what: error instanceof Error ? error.message : String(error) }];
  }
}
