/**
 * Watches the process of a Pegasus meta server ("meta") while it rebuilds the metadata, for `recover-command.ts`. The meta
 * may crash during that recovery, and Pegasus's shell would then wait for its whole timeout.
 */
import { setTimeout as pause } from "node:timers/promises";
import { DecisionRequiredError } from "../../../engine/advice";
import { formatActivateCommand } from "../../../engine/remedy";
import { findListeners } from "../../../host/sockets";
import { requireRecord } from "../record";
import { getStepMetaServer, type RecoveryContext } from "./context";

const WATCH_INTERVAL_MS = 1000;

/**
 * Runs `work`, but fails as soon as the meta's process ends or its host is lost.
 * @param work gets a signal that is aborted once nobody waits for its result any more
 */
export async function whileMetaRuns<T>(
  context: RecoveryContext,
  work: (signal: AbortSignal) => Promise<T>,
): Promise<T> {
  const originalPids = await listMetaPids(context);
  if (originalPids.length === 0) throw new MetaEnded(context);
  const watching = new AbortController();
  try {
    const result = await Promise.race([
      work(watching.signal),
      pollUntilMetaEnds(context, originalPids, watching.signal),
    ]);
    // The meta may have ended since the last poll.
    await requireSameProcess(context, originalPids);
    return result;
  } finally {
    watching.abort();
  }
}

type Pids = readonly (number | undefined)[];

async function listMetaPids(context: RecoveryContext): Promise<Pids> {
  const { host, args } = getStepMetaServer(context);
  const listeners = await findListeners({ host, port: args.port });
  return listeners.map(({ pid }) => pid);
}

async function pollUntilMetaEnds(
  context: RecoveryContext,
  originalPids: Pids,
  signal: AbortSignal,
): Promise<never> {
  for (;;) {
    await pause(WATCH_INTERVAL_MS, undefined, { signal });
    await requireSameProcess(context, originalPids);
  }
}

/** The process ids are compared, because a supervisor may restart a crashed meta at once. */
async function requireSameProcess(context: RecoveryContext, originalPids: Pids): Promise<void> {
  const pids = await listMetaPids(context);
  if (!pids.some((pid) => originalPids.includes(pid))) throw new MetaEnded(context);
}

const META_ENDED = "the meta server has ended while it was to rebuild Pegasus's metadata";
const LIKELY_CAUSE =
  "It crashes if the replica servers disagree about a table's name, its replica count or, before Pegasus 2.4, its envs, and then does so every time.";

/**
 * The meta server has exited during the recovery. This needs a decision: replica servers that disagree about a table
 * cannot converge without a serving meta, so a retry crashes again.
 */
export class MetaEnded extends DecisionRequiredError {
  /** `recover-metadata.ts` shows this instead of the message if the cluster returns to its old metadata, and serves again. */
  readonly finding: string;

  constructor(context: RecoveryContext) {
    super(
      "pegasus-meta-ended-in-recovery",
      `${context.host.name}: ${META_ENDED}, so Pegasus serves nothing. ${LIKELY_CAUSE} ${adviseOnCrash(context)} ` +
        "If its log shows another cause, fix that and run the same command again.",
    );
    this.finding =
      `${META_ENDED}. ${LIKELY_CAUSE} ` +
      `Unless its log shows another cause, move to the ${context.to.side} with method: copy or rolling.`;
  }
}

function adviseOnCrash({ params, from, to }: RecoveryContext): string {
  // A record is *declared* if the recovery began while no meta could run. There is then no old metadata to go back to.
  if (requireRecord(params).isDeclared)
    return "Restart every replica server, and run pulumi up. If it crashes again, compare the .app-info files of their replicas, remove the servers that differ from replicaServers, and run pulumi up.";
  return `Restore the service first: ${formatActivateCommand(from.side)}. Then move to the ${to.side} with method: copy or rolling.`;
}
