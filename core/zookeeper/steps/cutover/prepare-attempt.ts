/**
 * Does everything for an attempt at a live cutover (`cutover.ts`) that can be done while `from` still serves. Nothing
 * here pauses writes. The aim is a short pause: whatever can fail should fail now, and whatever can be read or compared
 * is done now.
 *
 * The relay keeps replaying the transactions of `from` on the destination meanwhile. So three zxids of `from` are reached one
 * after the other, and none is lower than the one before:
 * 1. The _checkpoint_: the relay has sent the destination everything that `from` had committed at one moment.
 * 2. The _verified zxid_: the logs of both ensembles were compared up to here. The pause compares the rest.
 * 3. The relay's _last submitted_ zxid: the logs of `from` are read ahead up to here. The pause reads the rest.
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
  /** Where to go on reading each server's log, by name. A server without an entry is frozen, but not read or pinned. */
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

/** @throws MigrationError if the attempt must not begin */
export async function prepareAttempt(options: AttemptOptions): Promise<PreparedAttempt> {
  const { fence, relay } = options;
  await relay.whilePaused(() => requireHealthyDestination(options));

  // The first comparison of the logs may take long. The second, below, covers only what clients have written meanwhile,
  // and so leaves little for the pause.
  await relay.verify();

  const logEnds = await prepareHosts(options);
  await requireEstimatedPauseWithinLimit(options);

  const checkpoint = await catchUpToCheckpoint(options);
  const verifiedPosition = await relay.verify({ atLeast: checkpoint.zxid });
  const verifiedZxid = verifiedPosition.originalZxid;

  const logReaders = await readLogsAhead(options, logEnds, verifiedZxid);
  return { fence, relay, checkpoint, verifiedZxid, logReaders };
}

/**
 * Checks that the destination can commit, and that all its servers have the same tree. For the latter, the relay commits one
 * transaction that carries the leader's digest, and no server may report a new mismatch. Replication must be paused, because
 * other transactions would disturb that test.
 */
async function requireHealthyDestination(options: AttemptOptions): Promise<void> {
  const { relay, to, log } = options;
  await awaitDestinationCommit(options, relay.confirmCommitted());
  const commitDigest = () => awaitDestinationCommit(options, relay.commitDigest());
  // Mismatches up to the destination's current zxid do not count.
  await requireDigestsAgree(to.servers, commitDigest, { log, afterZxid: relay.destinationZxid });
}

/** Waits for a commit that the relay has requested. @throws MigrationError if the destination does not commit in time */
function awaitDestinationCommit<Result>(
  { to, abortedMs }: AttemptOptions,
  commit: Promise<Result>,
): Promise<Result> {
  return new Deadline(READY_TIMEOUT_MS).race(commit, () =>
    createNotReadyError(`the ${to.side} (${formatServers(to)}) commits no transactions`, abortedMs),
  );
}

/**
 * Prepares the hosts of `from` to freeze and forward, and those of `to` to admit clients.
 * @returns the current end of each readable log of `from`, by server name
 */
async function prepareHosts({
  fence,
  to,
  forwards,
  abortedMs,
}: AttemptOptions): Promise<Map<string, LogTail>> {
  const graceMs = STRAGGLER_TIMEOUT_MS.serving;
  const prepareAndLocate = async (server: Server, attempt: string) => {
    const forwarding = forwards ? buildForwardingSpec({ from: fence.ensemble, to }, server.name) : undefined;
    await prepareCutover(server, attempt, forwarding);
    return LogTail.locate(server);
  };
  const [located, admissions] = await Promise.all([
    fence.run(fence.names, prepareAndLocate, { graceMs }),
    runUntilEnough(to.servers, prepareAdmission, { graceMs, isEnough: (done) => to.includesQuorum(done) }),
  ]);
  if (!to.includesQuorum([...admissions.results.keys()]))
    throw createUnpreparedError(to, admissions.failures, abortedMs);
  return new Map(fence.requireEnough("readable", located));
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
      const estimate = await estimatePause(armed, { isEnough: fence.isEnough, timeoutMs: limitMs });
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
  await awaitDestinationCommit(options, relay.confirmCommitted());
  return checkpoint;
}

/**
 * Reads the logs of `from` ahead, so that the pause has only the newest transactions to fetch. A `LogTail` is a
 * position in one server's log, together with the transactions that were read up to that position.
 * @returns the advanced tails. A server that fails or is slow keeps its old tail, and has more to read in the pause
 */
async function readLogsAhead(
  { fence, relay }: AttemptOptions,
  tails: ReadonlyMap<string, LogTail>,
  verifiedZxid: bigint,
): Promise<Map<string, LogTail>> {
  const readAhead = async ({ name }: Server) => {
    const tail = tails.get(name) as LogTail;
    return tail.prefetch({ verifiedUpTo: verifiedZxid, replayedUpTo: relay.lastSubmitted });
  };
  const graceMs = STRAGGLER_TIMEOUT_MS.serving;
  const { results: advancedTails } = await fence.run([...tails.keys()], readAhead, { graceMs });
  return new Map([...tails, ...advancedTails]);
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
