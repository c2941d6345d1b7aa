/**
 * The commit of a move, which ends the write pause. It runs once enough servers of `from` are pinned: suspended, with
 * no lease after which their hosts would resume them.
 *
 * 1. In a live move, end the sessions that are not kept.
 * 2. Open the destination to clients.
 * 3. Have the hosts of `from` drop their clients, which then reconnect. A test write meanwhile measures when the pause ends.
 * 4. Let the hosts do the work that could wait until the clients were back, such as killing the pinned servers.
 *
 * Clients are waiting, so this step does not wait for hosts that are not needed. The steps after it check every host.
 *
 * The journal entry that announces this step is the move's point of no return. From then on clients may have written to the
 * destination, so an interrupted move is finished instead of undone.
 *
 * There is one exception. If a later run finds that an interrupted commit has opened no server, it may record the step
 * as never begun (`withdrawUnsafeCommit` in `operations/migration/withdraw-commit.ts`), and the move can be undone again. That is
 * why the pinned servers stay alive until the destination has opened.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { z } from "zod";
import type { Run } from "../../../engine/journal";
import type { Step } from "../../../engine/step";
import { zooKeeperPauseSchema } from "../../../engine/timeline";
import type { EnsemblePair, Server } from "../../server/ensemble";
import { finishDeferredWork } from "../../server/fence/agent";
import { commitFence } from "../../server/fence/fence";
import { buildForwardingSpec } from "../../server/forwarding-pairs";
import { awaitConfirmedWrite } from "../../server/probe";
import {
  createAlwaysApplyObserver,
  defineMoveStep,
  zxidParam,
  type StepContextFor,
} from "../definition/define-step";
import { isLiveMove, type MoveArgs, type MoveFacts } from "../definition/move";
import { namesParam } from "../definition/params";
import { EnsembleFence } from "../fence/ensemble-fence";
import { cutover } from "./cutover";
import { endSessions } from "./end-sessions";
import { buildClientPause, findPauseEnd, formatPause } from "./measure-pause";
import { CONFIRM_TIMEOUT_MS, openDestination, runUntilQuorum } from "./open-destination";
import { pin } from "./pin";
import { relayParams } from "./running-relay";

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

/** How long step 4 waits after the test write, because reconnecting clients need a few more round trips. */
const RECONNECT_GRACE_MS = 200;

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
    actions.push(`kill the frozen ${from.side}`);
    return { action: `commit: ${actions.join(", ")}` };
  },
  observe: createAlwaysApplyObserver("committed", "not committed yet"),
  apply: commitMove,
});

async function commitMove(context: Context) {
  const { from, to, params, log } = context;
  const { fences, frozenAt, pinnedAt, abortedMs } = readPinResult(context);

  // 1. End the sessions.
  const destinationZxid = params.isLive ? await endSessions(context) : undefined;

  // 2. Open the destination.
  const { servers: startedServers } = to.selectServers(params.servers);
  const openServers = await openDestination(context, { servers: startedServers, isClosed: params.isClosed });

  // 3. Drop the clients. The test write may use any started server, including a slow server that step 2 has not waited for.
  const fence = new EnsembleFence(from, fences);
  const [drop, testWriteAt] = await Promise.all([
    dropClientsAndLeavePinWindow(context, fence),
    awaitConfirmedWrite(startedServers, CONFIRM_TIMEOUT_MS),
  ]);
  // In a live move, only the drop makes the clients reconnect. The test write cannot show whether they have, because it
  // comes from the destination's own hosts.
  const mayClientsStillWait = params.isLive && !fence.blocksEveryQuorum(drop.hosts);
  const pauseEnd = findPauseEnd({ testWriteAt, droppedAt: drop.finishedAt, mayClientsStillWait });
  if (pauseEnd) context.reportWrites?.("resumed", pauseEnd);

  // 4. Do the work that could wait.
  await finishWorkOnHosts(context, { fence, drop, openServers });

  const pinnedMs = drop.finishedAt.getTime() - Date.parse(pinnedAt);
  const clientPause = buildClientPause(frozenAt, pauseEnd, abortedMs);
  log(formatPause(clientPause, pinnedMs));
  return { zxid: destinationZxid, clientPause, pinnedMs };
}

/** A live move has pinned `from` in its cutover step. A move by snapshot has a pin step instead, and no aborted attempts. */
function readPinResult({ params, result }: Context) {
  return params.isLive ? result(cutover) : { ...result(pin), abortedMs: [] };
}

interface ClientDrop {
  /** The names of the hosts of `from` that have dropped their clients. */
  readonly hosts: readonly string[];
  readonly finishedAt: Date;
}

/**
 * Commits the fence on each host of `from`. The host then resets its clients' connections, and forwards its client port
 * if the move forwards. This ends the _pin window_: the time since the pin, during which the provider delays its own
 * exit, because an exit would leave writes paused.
 */
async function dropClientsAndLeavePinWindow(context: Context, fence: EnsembleFence): Promise<ClientDrop> {
  const { results } = await fence.run(fence.names, (server, fenceId) => {
    const forwarding = context.params.forwards ? buildForwardingSpec(context, server.name) : undefined;
    return commitFence(server, fenceId, forwarding);
  });
  context.runtime.state.isInPinWindow = false;
  return { hosts: [...results.keys()], finishedAt: new Date() };
}

/**
 * To leave the CPU to reconnecting clients, the agents on the hosts have put off some work. This tells them to do it now:
 * - The hosts of `from` kill their pinned servers.
 * - If the destination was closed, its hosts let their servers start at boot again.
 */
async function finishWorkOnHosts(
  { to, params }: Context,
  { fence, drop, openServers }: { fence: EnsembleFence; drop: ClientDrop; openServers: readonly Server[] },
): Promise<void> {
  await sleep(RECONNECT_GRACE_MS);
  const finishOnHost = ({ host }: Server) => finishDeferredWork(host);
  await Promise.all([
    fence.run(drop.hosts, finishOnHost),
    params.isClosed ? runUntilQuorum(to, openServers, finishOnHost) : undefined,
  ]);
}

/** Whether the move's commit is unfinished, or has not confirmed the end of the pause. False for a plan without a commit. */
export function isCommitUnconfirmed(move: Run | undefined): boolean {
  if (!move || !commit.isIn(move.plan)) return false;
  const result = commit.findResult(move);
  return !result || result.clientPause.isUnconfirmed === true;
}
