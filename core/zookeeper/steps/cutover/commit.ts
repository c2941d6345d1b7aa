/**
 * The commit of a move, which ends the write pause. It runs once enough servers of `from` are pinned, that is, suspended with no
 * lease that would resume them.
 *
 * 1. In a live move, end the sessions that are not kept.
 * 2. Open the destination to clients.
 * 3. Have the hosts of `from` drop their clients, which then reconnect. A test write meanwhile measures when the pause ends.
 * 4. Let the hosts finish the work that they have postponed, such as killing the pinned servers.
 *
 * The journal entry that announces this step is the point of no return: from then on clients may have written to the destination,
 * so `from` is never thawed by an undo. Until the destination has opened, however, `from` stays pinned and alive, so that a
 * recovery can still withdraw the commit.
 *
 * Clients are waiting, so this step does not wait for hosts that are not needed. The steps after it check every host.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { z } from "zod";
import { runUntilEnough } from "../../../engine/enough";
import { MigrationError } from "../../../engine/errors";
import type { Run } from "../../../engine/journal";
import { advise, repair, SAME_COMMAND } from "../../../engine/remedy";
import type { Step } from "../../../engine/step";
import { clientPauseSchema } from "../../../engine/timeline";
import { formatMs } from "../../../host/deadline";
import { listServerNames, type Ensemble, type EnsemblePair, type Server } from "../../server/ensemble";
import { finishDeferredWork } from "../../server/fence/agent";
import { commitFence } from "../../server/fence/fence";
import { admitClients } from "../../server/fence/open";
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
import { EnsembleFence, STRAGGLER_TIMEOUT_MS } from "../fence/ensemble-fence";
import { cutover } from "./cutover";
import { endSessions } from "./end-sessions";
import { pin } from "./pin";
import { relayParams } from "./running-relay";

const params = relayParams.extend({
  isLive: z.boolean(),
  /** The destination servers that the move has started. */
  servers: namesParam,
  /** Whether a firewall rule has kept clients out of those servers, so that the commit must open them. */
  isClosed: z.boolean(),
  /** Whether the hosts of `from` proxy their client port to the destination from now on. */
  forwards: z.boolean(),
});

/**
 * How long to wait for the destination to confirm a test write. If it does not, the steps after the commit repair it,
 * so a longer wait would only delay them.
 */
const CONFIRM_TIMEOUT_MS = 10_000;

/**
 * How long the hosts' clean-up waits after the test write, because reconnecting clients need a few more round trips.
 */
const RECONNECT_GRACE_MS = 200;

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

type Context = StepContextFor<typeof params, EnsemblePair>;
type ClientPause = z.output<typeof clientPauseSchema>;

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
    clientPause: clientPauseSchema,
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

  const zxid = params.isLive ? await endSessions(context) : undefined;

  const { servers } = to.selectServers(params.servers);
  const openServers = await openDestination(context, servers);

  const fence = new EnsembleFence(from, fences);
  const [drop, testWriteAt] = await Promise.all([
    dropClients(context, fence),
    awaitConfirmedWrite(servers, CONFIRM_TIMEOUT_MS),
  ]);
  const pauseEnd = findPauseEnd(context, { fence, drop, testWriteAt });
  if (pauseEnd) context.reportWrites?.("resumed", pauseEnd);

  await finishPostponedWork(context, { fence, drop, openServers });

  const pinnedMs = drop.finishedAt.getTime() - Date.parse(pinnedAt);
  const clientPause: ClientPause = pauseEnd
    ? { from: frozenAt, to: pauseEnd.toISOString(), abortedMs }
    : { from: frozenAt, to: new Date().toISOString(), abortedMs, isUnconfirmed: true };
  log(formatPause(clientPause, pinnedMs));
  return { zxid, clientPause, pinnedMs };
}

/** A live move has pinned `from` in its cutover step. A move by snapshot has a pin step instead, and no aborted attempts. */
function readPinResult({ params, result }: Context) {
  return params.isLive ? result(cutover) : { ...result(pin), abortedMs: [] };
}

/**
 * Removes what keeps clients out of the destination's servers: the firewall rule if `isClosed`, and any forwarding that an earlier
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
  // A rollback first finishes an interrupted move. A lost destination must not block that rollback, so the commit goes on.
  if (runtime.state.isLeavingDestination) return openServers;
  if (!(await canServeClients(to, openServers))) throw new DestinationNotOpened(to, failures);
  return openServers;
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

interface ClientDrop {
  /** The names of the hosts of `from` that have dropped their clients. */
  readonly hosts: readonly string[];
  readonly finishedAt: Date;
}

/** Tells each host of `from` to reset its clients' connections, and to forward its client port if the move forwards. */
async function dropClients(context: Context, fence: EnsembleFence): Promise<ClientDrop> {
  const { results } = await fence.run(fence.names, (server, attempt) => {
    const forwarding = context.params.forwards ? buildForwardingSpec(context, server.name) : undefined;
    return commitFence(server, attempt, forwarding);
  });
  // Since the pin, an exit of this process would have left writes paused. From here on the provider need not delay its exit.
  context.runtime.state.isInPinWindow = false;
  return { hosts: [...results.keys()], finishedAt: new Date() };
}

/**
 * A client can write again once the destination accepts writes and `from` has dropped the client, whichever happens later.
 * @returns undefined if the end of the pause is not confirmed
 */
function findPauseEnd(
  { params }: Context,
  { fence, drop, testWriteAt }: { fence: EnsembleFence; drop: ClientDrop; testWriteAt: Date | undefined },
): Date | undefined {
  if (testWriteAt === undefined) return undefined;
  // A live move relies on the drop to make its clients reconnect. If too few hosts have dropped them, they still wait on frozen
  // servers. The test write cannot show that, because it comes from the destination's own hosts.
  if (params.isLive && !fence.isEnough(drop.hosts)) return undefined;
  return new Date(Math.max(testWriteAt.getTime(), drop.finishedAt.getTime()));
}

/**
 * To leave the CPU to reconnecting clients, the hosts of `from` have postponed killing their servers, and the hosts of the
 * destination have postponed letting theirs start at boot. This tells them to do that work now, and waits for it.
 */
async function finishPostponedWork(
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

/** Runs `work` on the servers at once. As soon as a quorum of `to` is done, it waits only briefly for the others. */
function runUntilQuorum<Result>(
  to: Ensemble,
  servers: readonly Server[],
  work: (server: Server) => Promise<Result>,
) {
  return runUntilEnough(servers, work, {
    isEnough: (done) => to.includesQuorum(done),
    graceMs: STRAGGLER_TIMEOUT_MS.paused,
  });
}

function formatPause({ from, to, isUnconfirmed }: ClientPause, pinnedMs: number): string {
  const measured = formatMs(Date.parse(to) - Date.parse(from));
  const length = isUnconfirmed ? `more than ${measured}, and its return is not confirmed` : measured;
  return `ZooKeeper was unavailable for ${length}. During ${formatMs(pinnedMs)} of that, the cutover could no longer time out`;
}

/** Whether the move's commit is unfinished, or has not confirmed the end of the pause. False for a plan without a commit. */
export function isCommitUnconfirmed(move: Run | undefined): boolean {
  if (!move || !commit.isIn(move.plan)) return false;
  const result = commit.findResult(move);
  return !result || result.clientPause.isUnconfirmed === true;
}
