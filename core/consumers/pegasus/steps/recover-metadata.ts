/**
 * Tells the waiting meta to rebuild the metadata from the replica servers' data. The meta reports losses only once, so
 * every hint must reach the user.
 */
import { DecisionRequiredError } from "../../../engine/advice";
import { MigrationError } from "../../../engine/errors";
import type { Step } from "../../../engine/step";
import { observePortFree } from "../../../zookeeper/server/stop-server";
import { createAlwaysApplyObserver } from "../../../zookeeper/steps/definition/define-step";
import type { PegasusArgs } from "../args";
import type { MetaFacts, PegasusMove } from "../observe";
import { formatShellFailure } from "../read/answer";
import { CLUSTER_INFO } from "../read/cluster-info";
import { CANARY_PREFIX, classifyRecovery, isCanary, type RecoveryVerdict } from "../read/findings";
import { formatRecoverNodeList } from "../read/nodes";
import { parseRecoverOutput, type RecoveryHint } from "../read/recover";
import { requireRecord, type ClusterRecord } from "../record";
import { queryShell, queryShellOnce } from "../shell";
import {
  definePegasusStep,
  getShellLocation,
  getStepMetaServer,
  recordedParams,
  toParamsWithClusterRecord,
  type Context,
} from "./define";

/** The shell's default for `recover -w`. The shell gets another 30 s to start and exit. */
const RECOVER_WAIT_SECONDS = 100;
const MAX_ATTEMPTS = 3;

type Recovering = Context<typeof recordedParams>;

/** The step runs on the host of the waiting meta, whose log shows the outcome. */
export function recoverMetadataStep(pegasus: PegasusMove, meta: MetaFacts): Step {
  return recoverMetadata.step(pegasus, {
    id: `recover ${pegasus.consumer.name}`,
    host: meta.name,
    params: toParamsWithClusterRecord(pegasus),
    pointOfNoReturn: true,
    // Pegasus reports a recovery's losses only once. If the journal lacks that report, the recovery must be repeated.
    replansIfInterrupted: true,
  });
}

/** Formats the flags of the `recover` command, each with a leading space: ` -b -l`. */
function formatRecoverFlags({ skipBadNodes, skipLostPartitions }: PegasusArgs): string {
  return `${skipBadNodes ? " -b" : ""}${skipLostPartitions ? " -l" : ""}`;
}

export const recoverMetadata = definePegasusStep({
  kind: "pg.recover",
  role: "copy",
  params: recordedParams,
  describe: ({ consumer }) => ({
    action: `recover -f <the nodes that were ALIVE>${formatRecoverFlags(consumer)}`,
  }),
  observe: createAlwaysApplyObserver("recovered", "not asked by this process"),
  async apply(context) {
    const { consumer, params, log } = context;
    const nodes = requireRecord(params).nodes.map((node) => node.address);
    const verdict = await recoverWithRetries(context);
    if (verdict.kind === "complete") return { nodes };
    if (verdict.kind === "complete-with-losses") {
      const hints = verdict.hints.filter((hint) => !isAboutCanary(hint, requireRecord(params)));
      if (hints.length === 0) return { nodes };
      for (const hint of hints) log(formatHint(hint));
      if (formatRecoverFlags(consumer) === "" && !consumer.acceptLost) throw recoveredWithLossesError(hints);
      return { nodes, hints: hints.map(formatHint) };
    }
    // An earlier run has already recovered, and its report of losses is gone. Continue only if the user accepts losses.
    if (verdict.kind === "not-waiting" && consumer.acceptLost) return { already: true };
    const text = `recover: ${formatFailure(verdict)}`;
    if (verdict.kind === "not-waiting") throw new DecisionRequiredError("pegasus-recovered-already", text);
    throw new MigrationError("pegasus-recovery-failed", text);
  },
});

/**
 * Whether the hint concerns a canary table and can be ignored. A dropped canary may have lost replicas, and both
 * canaries of a run have the same name.
 */
function isAboutCanary(hint: RecoveryHint, { apps }: ClusterRecord): boolean {
  if (hint.kind === "other") return hint.text.includes(`old name(${CANARY_PREFIX}`);
  return (
    hint.kind !== "bad-node" && apps.some((app) => isCanary(app) && hint.partition.startsWith(`${app.id}.`))
  );
}

const ACCEPT_LOSS_ADVICE = "set acceptLost: true and run pulumi up.";

function formatFailure(
  verdict: Exclude<RecoveryVerdict, { readonly kind: "complete" | "complete-with-losses" }>,
): string {
  switch (verdict.kind) {
    case "may-be-tried-again":
      return (
        `ERR_TRY_AGAIN, nothing was written: ${verdict.hints.map(formatHint).join("; ")}. Fix it and run the same command again; ` +
        "or allow it with skipBadNodes: true (-b) or skipLostPartitions: true (-l), which gives up what those hold."
      );
    case "not-waiting":
      return (
        "ERR_SERVICE_ALREADY_RUNNING: an earlier try recovered the tables, but the losses that it reported were " +
        "not accepted or not seen. " +
        `To recover once more from the start, ${ACCEPT_LOSS_ADVICE} Or run pulumi up with the other side active.`
      );
    case "unknown":
      return `no answer: the meta has ended, or took longer than ${RECOVER_WAIT_SECONDS} s. Check its log, then run the same command again.`;
    case "failed":
      return `${verdict.code}: ${verdict.hints.map(formatHint).join("; ")}. Check the meta's log; the next run empties a half-written root.`;
  }
}

/**
 * Retries if no reply came and the meta is still waiting, which means that the shell picked a stopped meta. A meta that
 * is already recovering answers ERR_SERVICE_ALREADY_RUNNING. The meta's host is checked first, because the shell takes
 * minutes to give up on a dead meta.
 */
async function recoverWithRetries(context: Recovering): Promise<RecoveryVerdict> {
  for (let attempt = 1; ; attempt++) {
    await assertMetaRunning(context);
    const verdict = await runRecoverCommand(context);
    if (verdict.kind !== "unknown" || attempt === MAX_ATTEMPTS) return verdict;
    await assertMetaRunning(context);
    if (!(await isAwaitingRecovery(context))) return verdict;
    context.log("recover: no answer came, and the meta still waits for it: asking again");
  }
}

async function runRecoverCommand(context: Recovering): Promise<RecoveryVerdict> {
  const { consumer, params, runtime } = context;
  const answer = await queryShellOnce(runtime, getShellLocation(context), {
    command: `recover -f FILE -w ${RECOVER_WAIT_SECONDS}${formatRecoverFlags(consumer)}`,
    file: formatRecoverNodeList(requireRecord(params).nodes),
    read: parseRecoverOutput,
    timeoutSeconds: RECOVER_WAIT_SECONDS + 30,
  });
  if (answer.ok) return classifyRecovery(answer.value);
  throw new MigrationError(
    "pegasus-recovery-unanswered",
    `recover: ${formatShellFailure(answer.failure)}. It is unknown whether Pegasus has recovered its metadata. ` +
      "Check the meta server's log, and run the same command again.",
  );
}

async function assertMetaRunning(context: Recovering): Promise<void> {
  const { host, args } = getStepMetaServer(context);
  if (!(await observePortFree({ host, port: args.port })).done) return;
  throw new MigrationError(
    "pegasus-meta-ended-in-recovery",
    `${host.name}: the meta server that waited for recover has ended. Check its log, then run the same command again.`,
  );
}

async function isAwaitingRecovery(context: Recovering): Promise<boolean> {
  const answer = await queryShell(context.runtime, getShellLocation(context), CLUSTER_INFO);
  return !answer.ok && answer.failure.kind === "server-error" && answer.failure.code === "ERR_UNDER_RECOVERY";
}

/** The recovery returned ERR_OK but may have lost data, which only the user can accept. */
function recoveredWithLossesError(hints: readonly RecoveryHint[]): DecisionRequiredError {
  return new DecisionRequiredError(
    "pegasus-recovered-with-losses",
    `recover: ERR_OK, but ${hints.map(formatHint).join("; ")}. Pegasus has rebuilt its tables from the replica servers, but without what those did not report. ` +
      `To continue without it, ${ACCEPT_LOSS_ADVICE} The other side would not have it either: going there recovers from the same replica servers.`,
  );
}

function formatHint(hint: RecoveryHint): string {
  switch (hint.kind) {
    case "bad-node":
      return `node ${hint.node} answered ${hint.code}${hint.skipped ? ", skipped" : ""}`;
    case "lost-partition":
      return `partition ${hint.partition} has no replica left${hint.skipped ? ", now empty" : ""}`;
    case "fewer-replicas":
      return `partition ${hint.partition} had only ${hint.has} of ${hint.wants} replicas, writes may be lost`;
    case "other":
      return hint.text;
  }
}
