/**
 * Makes a server work with the new ensemble. It reloads its configuration if it runs and its version can (20.10).
 * Otherwise it is restarted. Its connections and its loaded configuration show whether this worked.
 */
import type { Direction } from "../../consumer";
import { UserError } from "../../engine/errors";
import type { Finding, Step } from "../../engine/step";
import { orNotYet, waitFor } from "../../engine/wait";
import { defineStep, type Work } from "../../step-kind";
import { endRedirect, sentElsewhere } from "../../zookeeper/live/redirect";
import { loginArgs, serverOf, type LoginArgs } from "../asked-server";
import { readNodes, sayNodes, type ConfigLocation } from "../config-file";
import { connected, sidesArgs, type SidesArgs } from "../connected";
import type { ClickHouseDesired } from "../desired";
import { compareLoaded, readLoaded } from "../loaded";
import { reloadsZooKeeper, type ReplicaServerFacts } from "../observe";
import { query, type ClickHouseServer } from "../query";
import { SERVICE_TIMEOUT_MS } from "./stop-server";

interface Args extends LoginArgs, SidesArgs, ConfigLocation {
  /** Whether its version can take the new nodes without a restart. */
  readonly reload: boolean;
  /** The user's command. */
  readonly restart: string;
}

export function reconnectStep(
  desired: ClickHouseDesired,
  { name, version }: ReplicaServerFacts,
  direction: Direction,
): Step {
  const { configPath: path, element, restart } = desired;
  const reload = reloadsZooKeeper(version);
  const only = `connected to the ${direction.restore ? "old" : "new"} servers only`;
  const brief = reload ? "reload the configuration" : `restart (${restart})`;
  return reconnect.step({
    id: reconnectId(name),
    host: name,
    args: { ...loginArgs(desired), ...sidesArgs(direction), path, element, reload, restart },
    says: `${brief}, ${only}`,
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

export const reconnect = defineStep<Args>({
  kind: "ck.reconnect",
  async look(work) {
    const [finding, elsewhere] = await Promise.all([works(work), sentElsewhere(work.host, work.args.to)]);
    if (!finding.done || elsewhere === undefined) return finding;
    return { done: false, found: `${finding.found}; its host still sends connections on` };
  },
  async apply(work) {
    const { host, args } = work;
    const elsewhere = await sentElsewhere(host, args.to);
    // Rules from a move in the other direction would send the server away from its new ensemble.
    if (elsewhere && elsewhere.length > 0) await endRedirect(host);
    const onlyRulesAreLeft = elsewhere?.length === 0 && (await works(work)).done;
    if (!onlyRulesAreLeft) await connectAnew(work);
    await endRedirect(host);
    const { done } = await waitFor(() => connected(host, args), { timeoutMs: CONNECT_TIMEOUT_MS });
    if (!done) await mustAnswer(work);
  },
});

async function works(work: Work<Args>): Promise<Finding> {
  const finding = await connected(work.host, work.args);
  // A connection shows only the server that is used now. The loaded configuration shows which ones may be used next.
  return finding.done ? onlyLoaded(work, finding) : finding;
}

/**
 * If the server's connections are sent on, they must last until it has ended its session. Otherwise its tables cannot
 * be written until that session expires.
 */
async function connectAnew(work: Work<Args>): Promise<void> {
  const { host, args } = work;
  const server = serverOf(work);
  // A server that the fence has stopped cannot reload, so it is restarted.
  const reloads = args.reload && (await answers(server)).done;
  if (reloads) await query(server, "SYSTEM RELOAD CONFIG");
  else await host.command(args.restart, [], { timeoutMs: SERVICE_TIMEOUT_MS });
  await waitFor(() => answers(server), { timeoutMs: SERVICE_TIMEOUT_MS });
}

/** If the server is down, we say that. "Connected to no ZooKeeper server" would point to the wrong cause. */
async function mustAnswer(work: Work<Args>): Promise<void> {
  const { done, found } = await answers(serverOf(work));
  if (done) return;
  throw new UserError(
    `${work.host.name}: ClickHouse does not answer. Check its error log, and that "${work.args.restart}" starts it. The last try: ${found}`,
  );
}

/** Checks that ClickHouse has loaded only the servers that are in its file. */
async function onlyLoaded(work: Work<Args>, finding: Finding): Promise<Finding> {
  const { host, args } = work;
  const [config, loaded] = await Promise.all([host.readFile(args.path), readLoaded(serverOf(work))]);
  if (!config || !loaded) return finding;
  const { others } = compareLoaded(loaded, args.element, readNodes(config, args));
  return others.length === 0
    ? finding
    : { done: false, found: `${finding.found}; it has also loaded ${sayNodes(others)}, from another file` };
}

function answers(server: ClickHouseServer): Promise<Finding> {
  return orNotYet(async () => {
    await query(server, "SELECT 1");
    return { done: true, found: "ClickHouse answers" };
  });
}
