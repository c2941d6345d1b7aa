/**
 * Reads the output of `recover`: the result and every hint.
 *
 * Always check the hints, even after ERR_OK: a partition with only two of three replicas is just a warning, but may
 * have lost writes. If the shell gave up waiting, the result is unknown and the meta may still be recovering.
 */
import { shortenToLine, UnreadableAnswer } from "./answer";

export type RecoveryOutcome =
  | { readonly kind: "result"; readonly code: string; readonly hints: readonly RecoveryHint[] }
  /** The shell gave up waiting, or could not reach a meta. */
  | { readonly kind: "no-reply" };

export type RecoveryHint =
  | { readonly kind: "bad-node"; readonly node: string; readonly code: string; readonly skipped: boolean }
  | { readonly kind: "lost-partition"; readonly partition: string; readonly skipped: boolean }
  | {
      readonly kind: "fewer-replicas";
      readonly partition: string;
      readonly has: number;
      readonly wants: number;
    }
  /** An unrecognized hint, which is shown verbatim. */
  | { readonly kind: "other"; readonly text: string };

export function parseRecoverOutput(body: string): RecoveryOutcome {
  const lines = body.split("\n").map((line) => line.trim());
  const index = lines.findIndex((line) => line.startsWith("Recover result: "));
  if (index < 0) {
    if (lines.some((line) => line.startsWith("Wait recovery failed"))) return { kind: "no-reply" };
    throw new UnreadableAnswer("Recover result: …", lines.join(" "));
  }
  const code = /^Recover result: (ERR_[A-Z_]+)$/.exec(lines[index] ?? "")?.[1];
  if (code === undefined) throw new UnreadableAnswer("Recover result: ERR_…", lines[index] ?? "");
  return { kind: "result", code, hints: parseHints(lines.slice(index + 1)) };
}

/**
 * Splits the output into hints, also within a line: since Pegasus 2.6, a hint about a node is followed by the next hint
 * or the closing `====` without a line break.
 */
function parseHints(lines: readonly string[]): readonly RecoveryHint[] {
  return lines
    .flatMap((line) => line.split(/(?<=\S)(?=(?:ERROR|WARNING): )/))
    .map((line) => line.replace(/={29}$/, "").trim())
    .filter((line) => line !== "")
    .map(parseHint);
}

function parseHint(line: string): RecoveryHint {
  const skipped = line.startsWith("WARNING: ");
  const badNode = /from node\(([^)]+)\) failed with err\((ERR_[A-Z_]+)\)/.exec(line);
  if (badNode?.[1] !== undefined && badNode[2] !== undefined) {
    return { kind: "bad-node", node: badNode[1], code: badNode[2], skipped };
  }
  const lost = /partition\((\d+\.\d+)\) has no replica collected/.exec(line)?.[1];
  if (lost !== undefined) return { kind: "lost-partition", partition: lost, skipped };
  const fewer = /partition\((\d+\.\d+)\) only collects (\d+)\/(\d+) of replicas/.exec(line);
  if (fewer?.[1] !== undefined) {
    return { kind: "fewer-replicas", partition: fewer[1], has: Number(fewer[2]), wants: Number(fewer[3]) };
  }
  return { kind: "other", text: shortenToLine(line) };
}
