/** Tells the operator what the verification at the end of an operation has found, in the log or as the operation's error. */
import { MigrationError } from "../../engine/errors";
import { showProgress, type Progress } from "../../engine/progress";
import { advise, SAME_COMMAND, type Advice, type Remedy } from "../../engine/remedy";
import type { Finding } from "../../zookeeper/observation/verify-serving";
import { formatServers } from "../../zookeeper/server/ensemble";
import type { Verification } from "./verification";

/**
 * @param preamble the first lines of the error
 * @throws MigrationError `outcome-not-verified` if a finding is critical
 */
export function logFindingsOrThrow(
  progress: Progress,
  { side, open, findings }: Pick<Verification, "side" | "open" | "findings">,
  preamble?: string,
): void {
  if (findings.some(isCritical)) throw createNotVerifiedError(findings, preamble);
  showProgress(progress, `verified: the ${side} accepts writes on ${formatServers({ servers: open })}`);
  for (const { level, text } of findings) progress.log(`${level}: ${text}`);
}

function isCritical({ level }: Finding): boolean {
  return level === "critical";
}

/** The error lists all findings. Its advice is printed after them: "Fix that, and run the same command again." */
function createNotVerifiedError(findings: readonly Finding[], preamble: string | undefined): MigrationError {
  const lines = ["The outcome could not be verified:", ...findings.map(({ text }) => text), "Fix that,"];
  if (preamble !== undefined) lines.unshift(preamble);
  const advice = adviseRepairsThenRetry(findings.filter(isCritical));
  return new MigrationError("outcome-not-verified", lines.join("\n"), { advice });
}

/**
 * Besides its text, advice has `remedies`: alternative lists of the operator's actions, the preferred list first. Here the
 * operator should repair what every critical finding asks for and then retry. The alternative is only to retry.
 */
function adviseRepairsThenRetry(criticalFindings: readonly Finding[]): Advice {
  const retry = advise`and run ${SAME_COMMAND} again.`;
  const repairsThenRetry: Remedy = [...criticalFindings.flatMap(getPreferredRemedy), { kind: "retry" }];
  return { fix: retry.fix, remedies: [repairsThenRetry, ...retry.remedies] };
}

function getPreferredRemedy({ remedies = [] }: Finding): Remedy {
  return remedies[0] ?? [];
}
