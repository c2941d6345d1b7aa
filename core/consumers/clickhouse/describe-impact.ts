/**
 * Writes what the preview says that ClickHouse's clients will notice during a move. Pure.
 *
 * The text depends on the _treatment_, which is the state of the servers until they are repointed:
 *
 * | treatment   | the servers                               | what the text says                                    |
 * | ----------- | ----------------------------------------- | ----------------------------------------------------- |
 * | `stopped`   | do not run                                | only that inserts and SELECTs fail                    |
 * | `read-only` | have no ZooKeeper, and switch all at once | what restarts cost, and which statements can fail     |
 * | `serving`   | keep working through forwarded addresses  | the same, after the order in which the servers switch |
 *
 * The preview prints the lines after the consumer's name, so they need no subject. For a serving cluster they may begin:
 *
 *     restarted one replica of each shard at a time
 *     a replica answers no query while it restarts
 */
import { formatHostList } from "../../engine/errors";
import { describeStatements, type Description } from "./describe-statements";
import type { Move } from "./facts";
import type { Impact } from "./impact";
import { listServerFacts, type ServerFacts } from "./server-facts";
import { chooseSwitchOrder, willBeRepointed, type SwitchOrder } from "./switch-order";
import { chooseTreatment, isRepointedByReload } from "./treatment";
import { canRetryInserts, mayReconnectOnUnchangedReload } from "./version";
import { listLastReplicas } from "./waves";

export function describeImpact(move: Move): Description {
  const treatment = chooseTreatment(move);
  const servers = listServerFacts(move);
  if (treatment === "stopped")
    return {
      brief: ["inserts and SELECTs fail while writes are paused", ...describeTrialReloads(servers)],
      details: [],
    };
  const restarted = servers.filter((server) => !isRepointedByReload(move, server));
  const order = describeOrder(move, servers);
  const statements = describeStatements(collectImpacts(servers), {
    hasPauseCommands: move.consumer.writers.pause.length > 0,
  });
  return {
    brief: [
      ...order.brief,
      ...describeVersionsWithoutRetries(servers),
      ...describeTrialReloads(servers),
      ...attributeLine(RESTART_OUTAGES[treatment], restarted, servers),
      ...statements.brief,
    ],
    details: [...order.details, ...statements.details],
  };
}

/** What clients notice of the servers that cannot reload their configuration, by treatment. */
const RESTART_OUTAGES = {
  serving: "a replica answers no query while it restarts",
  "read-only": "SELECTs fail while the replicas restart, all at the same time",
};

/** The wording of each order in which a serving cluster can switch. `switch-order.ts` chooses the order. */
const ORDER_PHRASES: Readonly<Record<Exclude<SwitchOrder, "at once, from an outage">, string>> = {
  "in waves": "one replica of each shard at a time",
  "repair in waves": "one replica of each shard at a time",
  "reload at once": "all at once",
  // The second group restarts without checking that the other replicas of its shards still work.
  "restart in two groups":
    "one replica of each shard first, then all others, even if a replica dies meanwhile",
};

function describeOrder(move: Move, servers: readonly ServerFacts[]): Description {
  const order = chooseSwitchOrder(move);
  // This is the order of a `read-only` cluster, whose clients cannot insert anyway. All other orders imply `serving`.
  if (order === "at once, from an outage") return { brief: [], details: [] };
  // "Repointed" covers both reloads and restarts. The more specific word is used if it is true of every server.
  const doAllRestart = servers.every((server) => !isRepointedByReload(move, server));
  const verb = doAllRestart ? "restarted" : "repointed";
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

function describeTrialReloads(servers: readonly ServerFacts[]): string[] {
  const affected = servers.filter(({ version }) => mayReconnectOnUnchangedReload(version));
  const line =
    "before the pause, a trial reload can make one replica of each shard at a time briefly read-only";
  return attributeLine(line, affected, servers);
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
  if (!move.deferral?.downHosts.length || chooseTreatment(move) !== "serving") return [];
  const names = listLastReplicas(listServerFacts(move))
    .filter((server) => willBeRepointed(move, server) && !isRepointedByReload(move, server))
    .map(({ name }) => name);
  if (names.length === 0) return [];
  return [
    `${formatHostList(names)}: during each restart, some tables have no replica left, and their inserts and SELECTs fail`,
  ];
}
