/**
 * Does everything for an attempt at a live cutover (`cutover.ts`) that can be done while `from` still serves. Nothing
 * here pauses writes. The aim is a short pause: whatever can fail should fail now, and whatever can be read or compared
 * is done now.
 *
 * 1. Check that the destination can commit transactions, and that its servers agree.
 * 2. Compare the logs of both ensembles so far, which may take long.
 * 3. Prepare the hosts of both ensembles, and check that they are fast enough.
 * 4. Reach the _checkpoint_: the destination has everything that `from` had committed at one moment.
 * 5. Compare the logs again, at least up to the checkpoint. The comparison ends at the _verified zxid_.
 * 6. Read the logs of `from` ahead, up to the last transaction that the relay has submitted.
 *
 * The relay keeps replaying from step 2 on, so each of the steps 4 to 6 gets at least as far as the step before. The pause
 * reads and compares only the rest.
 */
import { runUntilEnough } from "../../../engine/enough";
import { MigrationError } from "../../../engine/errors";
import { waitFor } from "../../../engine/wait";
import { Deadline, formatMs } from "../../../host/deadline";
import { LogTail } from "../../relay/log-tail";
import type { Checkpoint } from "../../relay/log-tailer";
import type { Relay } from "../../relay/relay";
import { requireDigestsAgree } from "../../server/digest-agreement";
import { formatServers, type Ensemble, type Server } from "../../server/ensemble";
import { prepareCutover } from "../../server/fence/fence";
import { prepareAdmission } from "../../server/fence/open";
import { buildForwardingSpec } from "../../server/forwarding-pairs";
import { STRAGGLER_TIMEOUT_MS, type EnsembleFence } from "../fence/ensemble-fence";
import { estimatePause } from "../fence/estimate-pause";

/** How long to wait before an attempt for a leader on both sides and a small lag. Fenced consumers are waiting. */
export const READY_TIMEOUT_MS = 45_000;

/** How long to wait for the hosts to become fast enough. A snapshot that is being written keeps a disk busy for a while. */
const SLOW_HOSTS_TIMEOUT_MS = 20_000;

const SLOW_HOSTS_POLL_MS = 500;

/** The cutover did not begin, or every attempt was aborted. Writes have resumed, and the destination's copy is still valid. */
export class CutoverGivenUp extends MigrationError {}

export interface PreparedAttempt {
  readonly fence: EnsembleFence;
  readonly relay: Relay;
  /** The checkpoint's zxid, and the server that led `from` then. The attempt is aborted if `from` has elected a leader since. */
  readonly checkpoint: Checkpoint;
  readonly verifiedZxid: bigint;
  /**
   * A reader of each server's log, by name. A `LogTail` holds a position in the log, and the transactions that were read
   * up to there. A server without a reader is frozen, but not read or pinned.
   */
  readonly logReaders: ReadonlyMap<string, LogTail>;
}

export interface AttemptOptions extends Pick<PreparedAttempt, "fence" | "relay"> {
  readonly to: Ensemble;
  /** Whether the hosts of `from` forward their client port after the cutover. */
  readonly forwards: boolean;
  /** The longest write pause that is allowed. */
  readonly limitMs: number;
  /** The pauses of the earlier attempts. */
  readonly abortedMs: readonly number[];
  readonly log: (line: string) => void;
}

/**
 * Steps 1 to 3, for which paused writers need not wait (`try-cutover.ts`).
 * @returns a reader at the present end of each log of `from`
 * @throws MigrationError if the attempt must not begin
 */
export async function prepareEnsembles(options: AttemptOptions): Promise<PreparedAttempt["logReaders"]> {
  const { relay } = options;
  // 1. Check the destination.
  await relay.whilePaused(() => requireHealthyDestination(options));

  // 2. Compare the logs, so that step 5 covers only what clients write from now on.
  await relay.verify();

  // 3. Prepare the hosts.
  const initialReaders = await prepareHosts(options);
  await requireEstimatedPauseWithinLimit(options);
  return initialReaders;
}

/**
 * Steps 4 to 6.
 * @throws MigrationError if the attempt must not begin
 */
export async function catchUpForAttempt(
  options: AttemptOptions,
  initialReaders: PreparedAttempt["logReaders"],
): Promise<PreparedAttempt> {
  const { fence, relay } = options;
  // 4. Reach the checkpoint.
  const checkpoint = await catchUpToCheckpoint(options);

  // 5. Compare the logs again.
  const { originalZxid: verifiedZxid } = await relay.verify({ atLeast: checkpoint.zxid });

  // 6. Read ahead.
  const logReaders = await readLogsAhead(options, initialReaders, verifiedZxid);
  return { fence, relay, checkpoint, verifiedZxid, logReaders };
}

/**
 * Checks that the destination can commit, and that all its servers have the same tree. For the latter, the relay commits one
 * transaction that carries the leader's digest, and no server may report a new mismatch. Replication must be paused, because
 * other transactions would disturb that test.
 */
async function requireHealthyDestination(options: AttemptOptions): Promise<void> {
  const { relay, to, log } = options;
  await awaitDestinationTransaction(options, relay.confirmCommitted());
  const writeTestTransaction = () => awaitDestinationTransaction(options, relay.commitDigest());
  // The check counts each server's mismatches before and after it calls `writeTestTransaction`. Mismatches up to the
  // destination's current zxid do not count.
  await requireDigestsAgree(to.servers, writeTestTransaction, { log, afterZxid: relay.destinationZxid });
}

/**
 * Waits until the destination has committed a transaction of the relay.
 * @throws MigrationError if that takes too long
 */
function awaitDestinationTransaction<Result>(
  { to, abortedMs }: AttemptOptions,
  commit: Promise<Result>,
): Promise<Result> {
  return new Deadline(READY_TIMEOUT_MS).race(commit, () =>
    createNotReadyError(`the ${to.side} (${formatServers(to)}) commits no transactions`, abortedMs),
  );
}

/**
 * Prepares the hosts of `from` to freeze and forward, and those of `to` to admit clients.
 * @returns a reader at the current end of each readable log of `from`, by server name
 */
async function prepareHosts({
  fence,
  to,
  forwards,
  abortedMs,
}: AttemptOptions): Promise<Map<string, LogTail>> {
  const graceMs = STRAGGLER_TIMEOUT_MS.serving;
  const prepareOriginHost = async (server: Server, fenceId: string) => {
    const forwarding = forwards ? buildForwardingSpec({ from: fence.ensemble, to }, server.name) : undefined;
    await prepareCutover(server, fenceId, forwarding);
    return LogTail.locate(server);
  };
  const [originOutcomes, destinationOutcomes] = await Promise.all([
    fence.run(fence.names, prepareOriginHost, { graceMs }),
    runUntilEnough(to.servers, prepareAdmission, { graceMs, isEnough: (done) => to.includesQuorum(done) }),
  ]);

  // A quorum of the destination must be ready to admit clients.
  if (!to.includesQuorum([...destinationOutcomes.results.keys()]))
    throw createUnpreparedError(to, destinationOutcomes.failures, abortedMs);
  // `from` must have no quorum outside the servers whose logs can be read. "readable" is a word for the error message.
  return new Map(fence.requireEnough("readable", originOutcomes));
}

/**
 * Gives up if the estimated pause exceeds its limit. One sample within the limit is enough, so that a busy machine delays
 * the cutover but does not prevent it.
 */
async function requireEstimatedPauseWithinLimit({
  fence,
  limitMs,
  abortedMs,
}: AttemptOptions): Promise<void> {
  const armed = fence.ensemble.selectServers(fence.names);
  const { done, found } = await waitFor(
    async () => {
      const estimate = await estimatePause(armed, { isEnough: fence.blocksEveryQuorum, timeoutMs: limitMs });
      return { done: estimate.ms <= limitMs, found: estimate.found };
    },
    { timeoutMs: SLOW_HOSTS_TIMEOUT_MS, everyMs: SLOW_HOSTS_POLL_MS },
  );
  if (done) return;
  throw new CutoverGivenUp(
    "cutover-too-slow",
    `the cutover did not begin, because it would pause writes for more than ${formatMs(limitMs)}. ${found}.` +
      `${formatEarlierPauses(abortedMs)}\nRaise maxPauseSeconds, wait until the disks are less busy, or run Pulumi nearer to the hosts.`,
  );
}

/** Waits until the destination has committed everything that `from` has committed by now. */
async function catchUpToCheckpoint(options: AttemptOptions): Promise<Checkpoint> {
  const { fence, relay, abortedMs } = options;
  const checkpoint = await relay.catchUp(new Deadline(READY_TIMEOUT_MS));
  if (!checkpoint)
    throw createNotReadyError(
      `the ${fence.ensemble.side} has no leader whose log can be followed`,
      abortedMs,
    );
  // The relay has only sent those transactions so far. They can be compared once the destination has committed them.
  await awaitDestinationTransaction(options, relay.confirmCommitted());
  return checkpoint;
}

/**
 * Reads the logs of `from` ahead, so that the pause has only the newest transactions to fetch.
 * @returns the advanced readers. A server that fails or is slow keeps its old reader, and has more to read in the pause
 */
async function readLogsAhead(
  { fence, relay }: AttemptOptions,
  logReaders: ReadonlyMap<string, LogTail>,
  verifiedZxid: bigint,
): Promise<Map<string, LogTail>> {
  const readAhead = async ({ name }: Server) => {
    const reader = logReaders.get(name) as LogTail;
    return reader.prefetch({ verifiedUpTo: verifiedZxid, replayedUpTo: relay.lastSubmitted });
  };
  const graceMs = STRAGGLER_TIMEOUT_MS.serving;
  const { results: advancedReaders } = await fence.run([...logReaders.keys()], readAhead, { graceMs });
  return new Map([...logReaders, ...advancedReaders]);
}

function formatEarlierPauses(abortedMs: readonly number[]): string {
  return abortedMs.length > 0
    ? ` Aborted attempts paused writes for ${abortedMs.map(formatMs).join(", ")}.`
    : "";
}

function createNotReadyError(found: string, abortedMs: readonly number[]): MigrationError {
  return new MigrationError(
    "cutover-not-ready",
    `the cutover did not begin, because ${found}. Waited ${formatMs(READY_TIMEOUT_MS)}. Check that the hosts are up, and the servers' logs. Then run the same command again.${formatEarlierPauses(abortedMs)}`,
  );
}

function createUnpreparedError(
  to: Ensemble,
  failures: ReadonlyMap<Server, MigrationError>,
  abortedMs: readonly number[],
): MigrationError {
  return new MigrationError(
    "cutover-cannot-open",
    [
      `the cutover did not begin, because too few hosts of the ${to.side} are ready to admit clients. Fix these hosts, and run the same command again.${formatEarlierPauses(abortedMs)}`,
      ...[...failures.values()].map(({ text }) => text),
    ].join("\n"),
  );
}
