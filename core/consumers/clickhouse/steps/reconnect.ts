/**
 * Makes a server work with the new ensemble. It reloads its configuration if it runs and its version can (20.10).
 * Otherwise it is restarted. Its sessions and its loaded configuration show whether this worked. Then our rules in its
 * host's firewall are removed.
 */
import type { Direction } from "../../driver";
import { Refusal, MigrationError } from "../../../engine/errors";
import type { Observation, Step } from "../../../engine/step";
import { orNotYet, waitFor } from "../../../engine/wait";
import { defineStep, type Work } from "../../../zookeeper/define-step";
import { endRedirect, redirectedAway } from "../../../zookeeper/live/redirect";
import { loginArgs, serverOf, type LoginArgs } from "../asked-server";
import { isBlocked, removeBlock, sideNames, type Block } from "../block";
import { formatNodes } from "../config-file";
import { connected, sidesArgs, sidesOn, type SidesArgs } from "../connected";
import type { ClickHouseArgs } from "../args";
import { elementOf, readLoaded, readSessions, type Loaded } from "../loaded";
import type { ReplicaServerFacts } from "../observe";
import { query, type ClickHouseServer } from "../query";
import { readVersion, reloadsZooKeeper } from "../version";
import { SERVICE_TIMEOUT_MS } from "./stop-server";
import { reload } from "./try-reload";

interface Args extends LoginArgs, SidesArgs, Pick<Direction, "restore"> {
  readonly consumer: string;
  /** The user's command. */
  readonly restart: string;
}

export function reconnectStep(
  desired: ClickHouseArgs,
  { name, version }: ReplicaServerFacts,
  direction: Direction,
): Step {
  const { name: consumer, restart, fence } = desired;
  const { restore } = direction;
  const reloads = fence === "readOnly" && reloadsZooKeeper(version);
  const either =
    fence === "readOnly" && version === undefined ? "reload the configuration, or before 20.10 " : "";
  const brief = reloads ? "reload the configuration" : `${either}restart (${restart})`;
  return reconnect.step({
    id: reconnectId(name),
    host: name,
    args: { ...loginArgs(desired), ...sidesArgs(direction), consumer, restore, restart },
    says: `${brief}, connected to the ${restore ? "old" : "new"} servers only`,
    brief,
    restarts: true,
    pointOfNoReturn: true,
    startsAgain: true,
  });
}

export function reconnectId(server: string): string {
  return `repoint ${server}`;
}

const CONNECT_TIMEOUT_MS = 120_000;
/** Inserts wait for 143 s by default. The operator needs some of that time to repair what we report. */
const RELOAD_TIMEOUT_MS = 30_000;

export const reconnect = defineStep<Args>({
  kind: "ck.reconnect",
  async observe(work) {
    const [observation, elsewhere, ...blocked] = await Promise.all([
      works(work),
      redirectedAway(work.host, work.args.to),
      ...Object.values(blocksOf(work)).map(isBlocked),
    ]);
    if (!observation.done || (elsewhere === undefined && !blocked.includes(true))) return observation;
    return { done: false, found: `${observation.found}; its host still has our firewall rules` };
  },
  async apply(work) {
    const { host, args } = work;
    const server = serverOf(work);
    const { joined, left } = blocksOf(work);
    const [elsewhere, version, { done: runs }] = await Promise.all([
      redirectedAway(host, args.to),
      readVersion(server),
      answers(server),
      removeBlock(joined),
    ]);
    // Rules from a move in the other direction would send the server away from its new ensemble.
    if (elsewhere && elsewhere.length > 0) await endRedirect(host);
    const onlyRulesAreLeft = elsewhere?.length === 0 && (await works(work)).done;
    // A server that the fence has stopped cannot reload, so it is restarted.
    const reloads = runs && reloadsZooKeeper(version);
    if (!onlyRulesAreLeft) await (reloads ? reloadUntilItWorks(work) : restartServer(work));
    // If the server's connections are sent on, they must last until it has ended its session. Otherwise its tables cannot
    // be written until that session expires.
    if (elsewhere) await endRedirect(host);
    const { done } = reloads
      ? { done: true }
      : await waitFor(() => works(work), { timeoutMs: CONNECT_TIMEOUT_MS });
    await (done ? removeBlock(left) : mustAnswer(work));
  },
});

/**
 * A reload that fails is not tried again by the server, so we repeat it. It may also work without ours: a user without
 * the grant can wait for the server's own reload.
 */
async function reloadUntilItWorks(work: Work<Args>): Promise<void> {
  const { done, found, failure } = await waitFor(
    async () => ({ failure: await reload(serverOf(work)), ...(await works(work)) }),
    { timeoutMs: RELOAD_TIMEOUT_MS, everyMs: 300 },
  );
  if (!done)
    throw (
      failure ??
      new MigrationError(`found after the reload: ${found}. Look for the cause in ClickHouse's log.`)
    );
}

async function restartServer(work: Work<Args>): Promise<void> {
  await work.host.command(work.args.restart, [], { timeoutMs: SERVICE_TIMEOUT_MS });
  await waitFor(() => answers(serverOf(work)), { timeoutMs: SERVICE_TIMEOUT_MS });
}

/** If the server is down, we say that. "Connected to no ZooKeeper server" would point to the wrong cause. */
async function mustAnswer(work: Work<Args>): Promise<void> {
  const { done, found } = await answers(serverOf(work));
  if (done) return;
  throw new MigrationError(
    `${work.host.name}: ClickHouse does not answer. Check its error log, and that "${work.args.restart}" starts it. The last try: ${found}`,
  );
}

/** A session shows only the server that is used now. The loaded configuration shows which ones may be used next. */
function works(work: Work<Args>): Promise<Observation> {
  const { host, args } = work;
  return orNotYet(async () => {
    const server = serverOf(work);
    const ensembles = [...(await readEnsembles(server))];
    const sidesOf = await sidesOn(
      host,
      args,
      ensembles.flatMap(([, nodes]) => nodes),
    );
    // This comes first. Asking for the sessions would wait for the ensemble that is left.
    const [stale, nodes = []] = ensembles.find(([, some]) => sidesOf(some).left) ?? [];
    if (stale !== undefined)
      return { done: false, found: `it has loaded ${formatNodes(nodes)} as ${elementOf(stale)}` };
    const sessions = await readSessions(server);
    if (!sessions) return connected(host, args).then(({ done, found }) => ({ done, found }));
    const moved = ensembles.flatMap(([name, some]) => (sidesOf(some).joined ? [name] : []));
    const sideOf = await sidesOn(
      host,
      args,
      sessions.map(({ node }) => node),
    );
    const ours = sessions.filter(
      ({ ensemble, node }) => moved.includes(ensemble) || Object.values(sideOf([node])).includes(true),
    );
    return {
      done: moved.length + ours.length > 0 && ours.every(({ node }) => sideOf([node]).joined),
      found: `connected to ${formatNodes(ours.map(({ node }) => node)) || "no server of the migration"}`,
    };
  });
}

/** A move to the target is refused if this cannot be read. A rollback then goes by the sessions alone. */
async function readEnsembles(server: ClickHouseServer): Promise<Loaded["ensembles"]> {
  try {
    return (await readLoaded(server)).ensembles;
  } catch (error) {
    if (error instanceof Refusal) return new Map();
    throw error;
  }
}

function blocksOf({ host, world: { migration }, args }: Work<Args>): Record<"left" | "joined", Block> {
  const { left, joined } = sideNames(args);
  const block = { host, migration, consumer: args.consumer };
  return { left: { ...block, side: left }, joined: { ...block, side: joined } };
}

function answers(server: ClickHouseServer): Promise<Observation> {
  return orNotYet(async () => {
    await query(server, "SELECT 1");
    return { done: true, found: "ClickHouse answers" };
  });
}
