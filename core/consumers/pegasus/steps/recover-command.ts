/**
 * Sends `recover` to a waiting Pegasus meta server ("meta") through Pegasus's shell, for the step in
 * `recover-metadata.ts`. The command names the replica servers (`nodes`) from which the meta rebuilds its metadata.
 */
import { MigrationError } from "../../../engine/errors";
import type { PegasusArgs } from "../args";
import { formatShellFailure, type ShellFailure } from "../read/answer";
import { CLUSTER_INFO } from "../read/cluster-info";
import {
  classifyRecovery,
  isAwaitingRecovery,
  parseRecoverOutput,
  type RecoveryVerdict,
} from "../read/recover";
import { queryShell, queryShellOnce } from "../shell";
import { getShellLocation, type RecoveryContext } from "./context";
import { MetaEnded, whileMetaRuns } from "./watch-recovering-meta";

/** The shell's default for `recover -w`. */
export const RECOVER_WAIT_SECONDS = 100;
/** Allows for the shell to start and exit. */
const SHELL_MARGIN_SECONDS = 30;
const MAX_ATTEMPTS = 3;

/** @throws MetaEnded if the meta exits meanwhile, or another MigrationError if the shell fails */
export function sendRecoverCommand(
  context: RecoveryContext,
  nodes: readonly string[],
): Promise<RecoveryVerdict> {
  return whileMetaRuns(context, (signal) => sendUntilAnswered(context, nodes, signal));
}

/**
 * Sends `recover`, and repeats it if no reply came although the meta is still waiting for it. In that case the shell
 * has sent the command to another meta, which is stopped. A repetition is harmless, because a meta that is already
 * recovering answers ERR_SERVICE_ALREADY_RUNNING.
 */
async function sendUntilAnswered(
  context: RecoveryContext,
  nodes: readonly string[],
  signal: AbortSignal,
): Promise<RecoveryVerdict> {
  for (let attempt = 1; ; attempt++) {
    const verdict = await sendOnce(context, nodes);
    const wasAnswered = verdict.kind !== "no-reply";
    if (wasAnswered || attempt === MAX_ATTEMPTS || signal.aborted) return verdict;
    if (!(await isMetaStillWaiting(context))) return verdict;
    // The caller may have given up during that query.
    if (signal.aborted) return verdict;
    context.log("recover: no answer came, and the meta still waits for it: asking again");
  }
}

async function sendOnce(context: RecoveryContext, nodes: readonly string[]): Promise<RecoveryVerdict> {
  const { consumer, runtime } = context;
  // `queryShell` would retry by itself, without checking that the meta still waits.
  const answer = await queryShellOnce(runtime, getShellLocation(context), {
    // A file with the list would be invisible to a shell that runs in a container or on another host.
    command: `recover -s ${nodes.join(",")} -w ${RECOVER_WAIT_SECONDS}${formatRecoverFlags(consumer)}`,
    read: parseRecoverOutput,
    timeoutSeconds: RECOVER_WAIT_SECONDS + SHELL_MARGIN_SECONDS,
  });
  if (answer.ok) return classifyRecovery(answer.value);
  if (answer.failure.kind === "nobody-to-ask") throw new MetaEnded(context);
  if (["refused-locally", "usage", "unknown-command"].includes(answer.failure.kind))
    throw notSentError(context, answer.failure);
  throw new MigrationError(
    "pegasus-recovery-unanswered",
    `recover: ${formatShellFailure(answer.failure)}. It is unknown whether Pegasus has recovered its metadata. ` +
      "Check the meta server's log, and run the same command again.",
  );
}

async function isMetaStillWaiting(context: RecoveryContext): Promise<boolean> {
  const answer = await queryShell(context.runtime, getShellLocation(context), CLUSTER_INFO);
  return !answer.ok && isAwaitingRecovery(answer.failure);
}

/** Formats the flags of the `recover` command, each with a leading space: ` -b -l`. */
export function formatRecoverFlags({ skipBadNodes, skipLostPartitions }: PegasusArgs): string {
  return `${skipBadNodes ? " -b" : ""}${skipLostPartitions ? " -l" : ""}`;
}

export function notSentError({ consumer }: RecoveryContext, failure: ShellFailure): MigrationError {
  return new MigrationError(
    "pegasus-recovery-not-sent",
    `recover: ${formatShellFailure(failure)}. Nothing was sent to the meta server. Correct replicaServers or shell in ` +
      `consumers.${consumer.name}, and run the same command again.`,
  );
}
