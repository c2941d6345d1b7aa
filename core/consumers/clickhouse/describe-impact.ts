/**
 * Writes what the preview says that ClickHouse's clients will notice during a move. Pure. The text has two parts:
 *
 * 1. How the servers are repointed, which `switch-order.ts` decides. For example, "restarted one replica of each shard at a time"
 *    and "a replica answers no query while it restarts".
 * 2. Which statements are retried, and which can fail (`describe-statements.ts`).
 *
 * The preview prints the lines after the consumer's name, so they need no subject.
 */
import { formatHostList } from "../../engine/errors";
import { describeStatements, type Description } from "./describe-statements";
import type { Move } from "./facts";
import type { Impact } from "./impact";
import { listServerFacts, type ServerFacts } from "./server-facts";
import { chooseSwitchOrder, willBeRepointed, type SwitchOrder } from "./switch-order";
import { chooseTreatment, isRepointedByReload } from "./treatment";
import { canRetryInserts } from "./version";
import { listLastReplicas } from "./waves";

export function describeImpact(move: Move): Description {
  if (chooseTreatment(move) === "stopped")
    return { brief: ["inserts and SELECTs fail while writes are paused"], details: [] };
  const servers = listServerFacts(move);
  const order = describeOrder(move, servers);
  const statements = describeStatements(collectImpacts(servers), {
    hasPauseCommands: move.consumer.writers.pause.length > 0,
  });
  return {
    brief: [
      ...order.brief,
      ...describeVersionsWithoutRetries(servers),
      ...describeRestartOutage(move, servers),
      ...statements.brief,
    ],
    details: [...order.details, ...statements.details],
  };
}

const ORDER_PHRASES: Readonly<Record<Exclude<SwitchOrder, "at once, from an outage">, string>> = {
  "in waves": "one replica of each shard at a time",
  "repair in waves": "one replica of each shard at a time",
  "reload at once": "all at once",
  // Unlike a wave, the second group does not wait for the other replicas of its shards.
  "restart in two groups":
    "one replica of each shard first, then all others, even if a replica dies meanwhile",
};

function describeOrder(move: Move, servers: readonly ServerFacts[]): Description {
  const order = chooseSwitchOrder(move);
  // The order makes no difference to clients whose servers are out of service anyway.
  if (order === "at once, from an outage") return { brief: [], details: [] };
  const verb = servers.some((server) => isRepointedByReload(move, server)) ? "repointed" : "restarted";
  return {
    brief: [`${verb} ${ORDER_PHRASES[order]}`],
    details: [`reconnects through the old addresses until it is ${verb}`],
  };
}

/** Only a server that has answered, and whose version retries inserts, has an `impact`. */
function collectImpacts(servers: readonly ServerFacts[]): Map<string, Impact> {
  const impactByHost = new Map<string, Impact>();
  for (const { name, impact } of servers) {
    if (impact) impactByHost.set(name, impact);
  }
  return impactByHost;
}

function describeVersionsWithoutRetries(servers: readonly ServerFacts[]): string[] {
  const affected = servers.filter(({ version }) => version !== undefined && !canRetryInserts(version));
  const line = "inserts fail during the pause, since ClickHouse retries them only from 23.8 on";
  return attributeLine(line, affected, servers);
}

function describeRestartOutage(move: Move, servers: readonly ServerFacts[]): string[] {
  const restarted = servers.filter((server) => !isRepointedByReload(move, server));
  const line =
    chooseTreatment(move) === "serving"
      ? "a replica answers no query while it restarts"
      : "SELECTs fail while the replicas restart, all at the same time";
  return attributeLine(line, restarted, servers);
}

/** Drops a line that affects no server, and puts the names before a line that affects only some. */
function attributeLine(
  line: string,
  affected: readonly ServerFacts[],
  allServers: readonly ServerFacts[],
): string[] {
  if (affected.length === 0) return [];
  if (affected.length === allServers.length) return [line];
  return [`${formatHostList(affected.map(({ name }) => name))}: ${line}`];
}

/**
 * Warns if a cluster that is meant to keep serving has to restart the only live replica of a table. The table is then out of
 * service, but loses no rows, because they are on the replica's disk. Other clusters need no warning, because
 * {@link describeImpact} already announces their outage.
 */
export function warnOfRestartOutages(move: Move): string[] {
  if (chooseTreatment(move) !== "serving") return [];
  const names = listLastReplicas(listServerFacts(move))
    .filter((server) => willBeRepointed(move, server) && !isRepointedByReload(move, server))
    .map(({ name }) => name);
  if (names.length === 0) return [];
  return [
    `${formatHostList(names)}: during each restart, some tables have no replica left, and their inserts and SELECTs fail`,
  ];
}
