/** What the explorer looks for; each kind is a column of its table. */
export type FindingKind =
  "lost" | "split brain" | "stuck" | "history" | "half written" | "left over" | "fatal";
export const FINDING_KINDS: readonly FindingKind[] = [
  "lost",
  "split brain",
  "stuck",
  "history",
  "half written",
  "left over",
  "fatal",
];

/** Exit code of the explorer if it has found something. 1 means that the explorer itself failed. */
export const FINDINGS_EXIT_CODE = 3;

export interface ChaosFinding {
  readonly kind: FindingKind;
  readonly what: string;
}

/** Runs a check. If it throws, that is a finding of this kind. */
export async function catchFinding(kind: FindingKind, check: () => Promise<void>): Promise<ChaosFinding[]> {
  try {
    await check();
    return [];
  } catch (error) {
    return [{ kind, what: error instanceof Error ? error.message : String(error) }];
  }
}
