/**
 * The commit of a move, which ends the write pause once the origin is pinned. Clients are waiting, so it does not wait for hosts
 * that are not needed. The steps after it check every host.
 *
 * The journal entry that announces this step is the move's point of no return. From then on clients may have written to the
 * destination, so an interrupted move is finished instead of undone. There is one exception: if a later run finds that an
 * interrupted commit has opened no server, it may record the step as never begun (`withdrawUnsafeCommit`), and the move can be
 * undone again. That is why the pinned servers stay alive until the destination has opened.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { z } from "zod";
import { askEach, selectConfirmed } from "../../../engine/ask";
import { MigrationError } from "../../../engine/errors";
import type { Run } from "../../../engine/journal";
import { advise, repair, SAME_COMMAND } from "../../../engine/remedy";
import { runUntilEnough } from "../../../engine/scheduling/enough";
import type { Step } from "../../../engine/step";
import { zooKeeperPauseSchema } from "../../../engine/timeline";
import { formatMs } from "../../../host/deadline";
import { findReachable } from "../../../host/reachable";
import { formatZxid } from "../../protocol/files/file-name";
import { isProcessUp } from "../../protocol/four-letter-words/answers";
import { isPortClosed } from "../../server/closed";
import { listServerNames, type Ensemble, type EnsemblePair, type Server } from "../../server/ensemble";
import { finishDeferredWork } from "../../server/fence/agent";
import { commitFence } from "../../server/fence/fence";
import { admitClients } from "../../server/fence/open";
import { buildForwardingSpec } from "../../server/forwarding";
import { awaitConfirmedWrite } from "../../server/probe";
import {
  createAlwaysApplyObserver,
  defineMoveStep,
  zxidParam,
  type StepContextFor,
} from "../definition/define-step";
import { isLiveMove, type MoveArgs, type MoveFacts } from "../definition/move";
import { namesParam } from "../definition/params";
import { EnsembleFence, STRAGGLER_TIMEOUT_MS } from "../fence/ensemble-fence";
import { cutover } from "./cutover";
import { buildKeptSessionFilter, listEarlierAnswers } from "./keep-sessions";
import { pin } from "./pin";
import { endRelay, endReplication, ensureRelay, getRunningRelay, relayParams } from "./replicate";

/** How long the sessions may take to end before the destination's hosts are probed. */
const PROBE_AFTER_MS = 1_000;

/**
 * How long to wait for the destination to confirm a test write. If it does not, the steps after the commit repair it,
 * so a longer wait would only delay them.
 */
export const CONFIRM_TIMEOUT_MS = 10_000;

/** How long the hosts put off their work after the test write, because reconnecting clients need a few more round trips. */
const RECONNECT_GRACE_MS = 200;

/** `relayParams` has the name of the donor, with which a resumed commit can start a new relay. */
const params = relayParams.extend({
  isLive: z.boolean(),
  /** The destination servers that the move has started. */
  servers: namesParam,
  /** Whether a firewall rule has kept clients out of those servers, so that the commit must open them. */
  isClosed: z.boolean(),
  /** Whether the hosts of `from` proxy their client port to the destination from now on. */
  forwards: z.boolean(),
});

type Context = StepContextFor<typeof params, EnsemblePair>;

export function commitStep(
  move: MoveArgs,
  facts: MoveFacts,
  { isClosed }: { readonly isClosed: boolean },
): Step {
  return commit.step(move, {
    pointOfNoReturn: true,
    params: {
      donor: facts.donor,
      isLive: isLiveMove(move),
      servers: facts.reachableTo,
      isClosed,
      forwards: move.route.forwards === true,
    },
  });
}

export const commit = defineMoveStep({
  kind: "zk.commit",
  id: "commit",
  role: "resume",
  params,
  result: z.object({
    /** The destination's last zxid before it was opened. Absent unless this step has ended sessions. */
    zxid: zxidParam.optional(),
    clientPause: zooKeeperPauseSchema,
    /** From the pin until `from` has dropped its clients, in milliseconds. Only in this window did the pause have no limit. */
    pinnedMs: z.number(),
  }),
  describe({ from, to, params: { isLive, isClosed, forwards } }) {
    const actions: string[] = [];
    if (isLive) actions.push("end the sessions that are not kept");
    if (isClosed) actions.push(`open the ${to.side}`);
    if (forwards) actions.push(`forward the ${from.side === "source" ? "old" : "new"} addresses`);
    actions.push(`kill the paused ${from.side}`);
    return { action: `switch over: ${actions.join(", ")}` };
  },
  observe: createAlwaysApplyObserver("switched over", "not switched over yet"),
  apply: commitMove,
});

/** Whether the move's commit is unfinished, or has not confirmed the end of the pause. False for a plan without a commit. */
export function isCommitUnconfirmed(move: Run | undefined): boolean {
  if (!move || !commit.isIn(move.plan)) return false;
  const result = commit.findResult(move);
  return !result || result.clientPause.isUnconfirmed === true;
}

/**
 * Whether enough servers are open to clients. A minority can be enough, because a server that could not be opened, for
 * example since its host has lost SSH, may still vote. That case is proved by a write. The mode that a server reports
 * would prove nothing, because a server keeps its mode for `syncLimit` after its peers were frozen.
 */
export async function canServeClients(to: Ensemble, open: readonly Server[]): Promise<boolean> {
  if (to.includesQuorum(open)) return true;
  return open.length > 0 && (await awaitConfirmedWrite(open, CONFIRM_TIMEOUT_MS)) !== undefined;
}

/** Too few servers of the destination have opened, and no client was sent there. */
export class DestinationNotOpened extends MigrationError {
  constructor({ side }: Ensemble, failures: ReadonlyMap<Server, MigrationError>) {
    const hosts = listServerNames({ servers: [...failures.keys()] });
    const reasons = [...failures.values()].map(({ text }) => text);
    super("destination-not-opened", [`the ${side} could not be opened to clients.`, ...reasons].join("\n"), {
      advice: advise`${"\n"}Repair ${repair(hosts, hosts.join(", "))}, and run ${SAME_COMMAND} again.`,
    });
  }
}

async function commitMove(context: Context) {
  const { from, to, params, result, log } = context;
  // A live move has pinned the origin in its cutover step. A move by snapshot has a pin step instead, and no aborted attempts.
  const { fences, frozenAt, pinnedAt, abortedMs } = params.isLive
    ? result(cutover)
    : { ...result(pin), abortedMs: [] };

  // 1. End the sessions that are not kept.
  const destinationZxid = params.isLive ? await endSessions(context) : undefined;

  // 2. Open the destination to clients.
  const { servers: startedServers } = to.selectServers(params.servers);
  const openServers = await openDestination(context, startedServers);

  // 3. Drop the origin's clients, which then reconnect. A test write meanwhile measures when the pause ends. It may use any
  // started server, including a slow server that step 2 has not waited for.
  const fence = new EnsembleFence(from, fences);
  const [drop, testWriteAt] = await Promise.all([
    dropClientsAndLeavePinWindow(context, fence),
    awaitConfirmedWrite(startedServers, CONFIRM_TIMEOUT_MS),
  ]);
  // In a live move, only the drop makes the clients reconnect. The test write cannot show whether they have, because it
  // comes from the destination's own hosts.
  const mayClientsStillWait = params.isLive && !fence.blocksEveryQuorum(drop.hosts);
  const pauseEnd =
    testWriteAt === undefined || mayClientsStillWait
      ? undefined
      : new Date(Math.max(testWriteAt.getTime(), drop.finishedAt.getTime()));
  if (pauseEnd) context.reportWrites?.("resumed", pauseEnd);

  // 4. Let the agents do the work that they have put off to leave the CPU to reconnecting clients. The origin's hosts kill their
  // pinned servers, and the hosts of a destination that was closed let their servers start at boot again.
  await sleep(RECONNECT_GRACE_MS);
  const finishOnHost = ({ host }: Server) => finishDeferredWork(host);
  await Promise.all([
    fence.run(drop.hosts, finishOnHost),
    params.isClosed ? runUntilQuorum(to, openServers, finishOnHost) : undefined,
  ]);

  const pinnedMs = drop.finishedAt.getTime() - Date.parse(pinnedAt);
  // If the end of the pause is not confirmed, the time until now is reported as a lower bound.
  const clientPause: ClientPause = pauseEnd
    ? { from: frozenAt, to: pauseEnd.toISOString(), abortedMs }
    : { from: frozenAt, to: new Date().toISOString(), abortedMs, isUnconfirmed: true };
  log(formatPause(clientPause, pinnedMs));
  return { zxid: destinationZxid, clientPause, pinnedMs };
}

/**
 * Ends the sessions that are not kept, so that restarted consumers do not wait for their own ephemerals. The origin never
 * logged these transactions, so they must not be written before the commit: an aborted cutover could not take them back.
 * @returns the destination's last zxid afterwards, or undefined if the sessions were left as they are
 */
export async function endSessions(context: Context): Promise<string | undefined> {
  const { runtime, to, log } = context;
  if (await mayClientsUseSessions(context)) return undefined;
  try {
    const relay = await ensureRelay(context);
    const isKept = buildKeptSessionFilter(listEarlierAnswers(context));
    const ended = await failEarlyIfUnreachable(to, relay.endSessions(isKept));
    log(
      `${context.result(cutover).transactions} transactions replicated and verified; ${ended.sessions} sessions ended as planned`,
    );
    for (const id of ended.brokers)
      log(
        `session ${formatZxid(id)} is ended: its Kafka broker registered during the move, and registers again`,
      );
    await endReplication(runtime, relay);
    return ended.zxid.toString();
  } catch (error) {
    if (!(error instanceof MigrationError)) throw error;
    // The destination has all the data, and keeping it closed would only lengthen the outage.
    await endRelay(runtime);
    log(`the old sessions were not ended, and are left to expire: ${error.text}`);
    return undefined;
  }
}

/**
 * Whether an interrupted commit may already have opened a server. It has then dealt with the sessions, and clients may be
 * using the kept ones. A new relay would take those sessions away from their clients.
 */
async function mayClientsUseSessions({ runtime, to }: Context): Promise<boolean> {
  // Only a resumed commit lacks a relay.
  if (getRunningRelay(runtime)) return false;
  return !(await isQuorumStillClosed(to));
}

/** Whether a quorum runs behind its firewall rule, and no server is seen to be open. */
async function isQuorumStillClosed(ensemble: Ensemble): Promise<boolean> {
  const running = (await ensemble.status({ quick: true })).filter(isProcessUp).map(({ server }) => server);
  const answers = await askEach(running, ({ endpoint }) => isPortClosed(endpoint));
  const seenClosed = selectConfirmed(answers);
  const seenOpen = selectConfirmed(answers, (isClosed) => !isClosed);
  return ensemble.includesQuorum(seenClosed) && seenOpen.length === 0;
}

/**
 * Settles as the relay's work does, with one exception: if the work is still pending after `PROBE_AFTER_MS`, and most hosts
 * of `to` are unreachable, fails at once. The relay itself would wait a minute for a leader, which is worth it only during
 * an election.
 */
function failEarlyIfUnreachable<Result>(to: Ensemble, work: Promise<Result>): Promise<Result> {
  return new Promise((resolve, reject) => {
    const probeTimer = setTimeout(() => void requireReachableQuorum(to).catch(reject), PROBE_AFTER_MS);
    work.finally(() => clearTimeout(probeTimer)).then(resolve, reject);
  });
}

async function requireReachableQuorum(to: Ensemble): Promise<void> {
  const reachable = await findReachable(to.servers.map(({ host }) => host));
  if (to.includesQuorum(to.selectServers([...reachable]).servers)) return;
  throw new MigrationError(
    "destination-unreachable",
    `most hosts of the ${to.side} are unreachable. Check SSH access to them.`,
  );
}

/**
 * Removes what keeps clients out of the servers: the firewall rule if they are closed, and any forwarding that an earlier
 * move has left on their hosts.
 * @returns the servers that are open now
 * @throws DestinationNotOpened if they are too few to serve
 */
async function openDestination(
  { runtime, to, params: { isClosed } }: Context,
  servers: readonly Server[],
): Promise<Server[]> {
  const { results, failures } = await runUntilQuorum(to, servers, (server) =>
    admitClients(server, { isClosed }),
  );
  const openServers = [...results.keys()];
  // If the operator rolls back an interrupted move, that move is finished first. The destination may be lost by then,
  // which must not block the rollback.
  if (runtime.state.isLeavingDestination) return openServers;
  if (!(await canServeClients(to, openServers))) throw new DestinationNotOpened(to, failures);
  return openServers;
}

/** Runs `work` on the servers at once. As soon as a quorum of `to` is done, it waits only briefly for the others. */
export function runUntilQuorum<Result>(
  to: Ensemble,
  servers: readonly Server[],
  work: (server: Server) => Promise<Result>,
) {
  return runUntilEnough(servers, work, {
    isEnough: (done) => to.includesQuorum(done),
    graceMs: STRAGGLER_TIMEOUT_MS.paused,
  });
}

/**
 * Commits the fence on each host of the origin, which then resets its clients' connections, and forwards its client port if the
 * move forwards. From then on, an exit of the provider would no longer leave writes paused.
 * @returns the names of the hosts that have dropped their clients, and when
 */
async function dropClientsAndLeavePinWindow(context: Context, fence: EnsembleFence) {
  const { results } = await fence.run(fence.names, (server, fenceId) => {
    const forwarding = context.params.forwards ? buildForwardingSpec(context, server.name) : undefined;
    return commitFence(server, fenceId, forwarding);
  });
  context.runtime.state.isInPinWindow = false;
  return { hosts: [...results.keys()], finishedAt: new Date() };
}

type ClientPause = z.output<typeof zooKeeperPauseSchema>;

export function formatPause(
  { from: startedAt, to: endedAt, isUnconfirmed }: ClientPause,
  pinnedMs: number,
): string {
  const measured = formatMs(Date.parse(endedAt) - Date.parse(startedAt));
  const length = isUnconfirmed ? `more than ${measured}, and its return is not confirmed` : measured;
  return `ZooKeeper was unavailable for ${length}. The switch itself, to which the time limit does not apply, took ${formatMs(pinnedMs)}`;
}
