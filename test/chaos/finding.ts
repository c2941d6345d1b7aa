/** The kinds of invariant violation that the chaos explorer detects. Each is a column of its results table. */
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

/** Runs `check`, and converts an error that it throws into a finding of the given kind. */
export async function catchErrorAsFinding(
  kind: FindingKind,
  check: () => Promise<void>,
): Promise<ChaosFinding[]> {
  try {
    await check();
    return [];
  } catch (error) {
    return [{ kind, what: error instanceof Error ? error.message : String(error) }];
  }
}
