/**
 * Does everything for an attempt at a live cutover (`cutover.ts`) that can be done while `from` still serves: it checks the
 * destination, compares the logs so far, prepares the hosts, and lets the relay catch up. Nothing here pauses writes.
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
import { prepareCutover, releaseFence } from "../../server/fence/fence";
import { prepareAdmission } from "../../server/fence/open";
import { buildForwardingSpec } from "../../server/forwarding-pairs";
import { replaceFence } from "../fence/arm";
import { EnsembleFence, STRAGGLER_TIMEOUT_MS } from "../fence/ensemble-fence";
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
  /**
   * The leader of `from`, and a zxid up to which the relay has replayed everything. The pause copies only that epoch.
   */
  readonly checkpoint: Checkpoint;
  /** The logs of both ensembles are equal up to this zxid of `from`, which is not before the checkpoint's last transaction. */
  readonly verifiedZxid: bigint;
  /** Where to go on reading each server's log, by name. A server without an entry is frozen, but not read or pinned. */
  readonly tails: ReadonlyMap<string, LogTail>;
}

interface AttemptOptions extends Pick<PreparedAttempt, "fence" | "relay"> {
  readonly to: Ensemble;
  /** Whether the hosts of `from` forward their client port after the cutover. */
  readonly forwards: boolean;
  /** The longest write pause that is allowed. */
  readonly limitMs: number;
  /** The pauses of the earlier attempts. */
  readonly abortedMs: readonly number[];
  readonly log: (line: string) => void;
}

/** Prepares an attempt as the cutover does, and stops short of the freeze. @throws MigrationError if the cutover would not begin */
export async function tryCutover(
  from: Ensemble,
  options: Omit<AttemptOptions, "fence" | "abortedMs">,
): Promise<void> {
  const graceMs = STRAGGLER_TIMEOUT_MS.serving;
  // Arm every server that can be armed: no subset counts as enough to stop waiting for the others.
  const { results } = await runUntilEnough(from.servers, replaceFence, { isEnough: () => false, graceMs });
  const fence = new EnsembleFence(
    from,
    Object.fromEntries([...results].map(([{ name }, armed]) => [name, armed])),
  );
  try {
    await prepareAttempt({ ...options, fence, abortedMs: [] });
  } finally {
    await fence.run(fence.names, ({ endpoint }, attempt) => releaseFence(endpoint, attempt), { graceMs });
  }
}

/** Does everything that can be done while `from` serves, and makes sure that the destination commits and agrees on its tree. */
export async function prepareAttempt(options: AttemptOptions): Promise<PreparedAttempt> {
  const { fence, relay, to, abortedMs, log } = options;
  const awaitDestinationCommit = <Result>(commit: Promise<Result>) =>
    new Deadline(READY_TIMEOUT_MS).race(commit, () =>
      createNotReadyError(`the ${to.side} (${formatServers(to)}) commits no transactions`, abortedMs),
    );
  // With replication paused, check that the destination can commit, and that its servers agree on the digest of their
  // tree.
  await relay.whilePaused(async () => {
    await awaitDestinationCommit(relay.confirmCommitted());
    const afterZxid = relay.destinationZxid;
    await requireDigestsAgree(to.servers, () => awaitDestinationCommit(relay.commitDigest()), {
      log,
      afterZxid,
    });
  });
  // The logs of both ensembles are compared here, which may take long, and again below. The write pause is then left to
  // compare only what clients write during the second, short pass.
  await relay.verify();

  const tails = await prepareHosts(options);
  await requireEstimatedPauseWithinLimit(options);

  const checkpoint = await relay.catchUp(new Deadline(READY_TIMEOUT_MS));
  if (!checkpoint)
    throw createNotReadyError(
      `the ${fence.ensemble.side} has no leader whose log can be followed`,
      abortedMs,
    );
  await awaitDestinationCommit(relay.confirmCommitted());
  const { originalZxid: verifiedZxid } = await relay.verify({ atLeast: checkpoint.zxid });

  // Read ahead now, so that the pause has only the newest transactions to fetch.
  const prefetch = async ({ name }: Server) =>
    tails.get(name)?.prefetch({ after: verifiedZxid, upTo: relay.lastSubmitted });
  const { results } = await fence.run([...tails.keys()], prefetch, { graceMs: STRAGGLER_TIMEOUT_MS.serving });
  for (const [name, prefetched] of results) if (prefetched) tails.set(name, prefetched);
  return { fence, relay, checkpoint, verifiedZxid, tails };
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
