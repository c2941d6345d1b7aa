/** ClickHouse as a consumer: a replica set that uses ZooKeeper for its replication. */
import { namesOf } from "../arguments/hosts";
import type { ConsumerKind, Direction, ObservedConsumer } from "../consumer";
import { checksumsOf, lastOfKind, onEach } from "../consumer";
import type { Complaint } from "../engine/errors";
import { releasesEarly } from "../engine/step";
import { addressOf } from "../zookeeper/desired";
import { complainClickHouse, diffsOfClickHouse } from "./complain";
import type { ClickHouseDesired } from "./desired";
import { clickhouseSchema } from "./desired";
import type { ClickHouseFacts } from "./observe";
import { observeClickHouse, reloadsZooKeeper } from "./observe";
import { canGoOver, checkClickHouse, fenceClickHouse, goOverClickHouse, repointClickHouse } from "./plan";
import { editConfig } from "./steps/edit-config";
import { clickhouseHandlers } from "./steps/kinds";

export const clickhouse = {
  kind: "clickhouse",
  schema: clickhouseSchema,
  hostsOf: ({ hosts }) => hosts,
  writersOf: ({ writers }) => writers.addresses,
  commandsOf: ({ hosts, restart, stop, writers }) => ({
    restart: onEach(hosts, restart),
    stop: onEach(hosts, stop),
    "writers.pause": writers.pause,
    "writers.resume": writers.resume,
  }),
  secretsOf: ({ name, query }) => ({ [`${name}/password`]: query.password }),
  stackSecrets: [
    {
      key: "clickhousePassword",
      description: "the password of ClickHouse's user",
      addTo: (written, password) => ({
        ...written,
        query: { password, ...(written["query"] as object | undefined) },
      }),
    },
  ],
  acceptedBy: () => [],
  async observe(world, desired, { from, to, joins, past: { worked, fencedBy } }) {
    // A server keeps the addresses that it started with, even if its file has changed since.
    const mayJoin = worked.on === to || worked.perhapsOn === to;
    const direction = { from, to: joins, restore: to === "source" };
    return observed(desired, await observeClickHouse(world, desired), { mayJoin, fencedBy, direction });
  },
  sketch,
  // If a server writes there, its session shows it.
  worksOn: async () => false,
  // We must check again whether the servers can still be restarted one by one.
  beginsAgain: ({ plan }) => releasesEarly(plan),
  handlers: clickhouseHandlers,
} satisfies ConsumerKind<ClickHouseDesired> & { readonly schema: unknown };

interface Standing {
  /** Whether one of its servers may have started with the addresses of the side that it will join. */
  readonly mayJoin: boolean;
  /** Id of the move that left it fenced. */
  readonly fencedBy?: string;
  /** Missing for a plan that is only shown. */
  readonly direction?: Direction;
}

function sketch(desired: ClickHouseDesired): ObservedConsumer {
  const { hosts } = desired;
  const servers = namesOf(hosts).map((name) => ({ name, address: addressOf(hosts, name) }));
  return observed(desired, { servers }, { mayJoin: false });
}

function observed(
  desired: ClickHouseDesired,
  facts: ClickHouseFacts,
  { mayJoin, fencedBy, direction }: Standing,
): ObservedConsumer {
  return {
    consumer: desired,
    complain: ({ healthMatters, carries }) => [
      ...(direction ? complainClickHouse(desired, facts, { ...direction, healthMatters }) : []),
      ...(carries === "everything" ? [] : [onlyBySnapshot(desired)]),
    ],
    mayRecover: facts.servers.every(({ silence }) => silence?.mayPass !== false),
    fence: ({ from, stopServers }) => ({
      check: [],
      stop: fenceClickHouse(desired, facts, { from, stopServers, mayJoin }),
    }),
    // A server that may start with the joined side's addresses is stopped before that side serves.
    goOver: () => (!mayJoin && canGoOver(desired, facts) ? goOverClickHouse(desired, facts) : undefined),
    check: () => checkClickHouse(desired, facts),
    repoint: (direction) => repointClickHouse(desired, facts, { ...direction, fencedBy }),
    // The servers may have loaded the changed file. We check them, and restart those that have.
    repair: (stages) => stages.filter(({ phase }) => phase !== "release"),
    edits: (stages) => lastOfKind(stages, editConfig.kind),
    diffs: (to) => diffsOfClickHouse(desired, facts, to),
    files: checksumsOf(desired.configPath, facts.servers),
    found: [],
    feels: (goesOver) => sayFelt(desired, facts, goesOver),
    excluded: [],
    afterwards: () => sketch(desired),
  };
}

function sayFelt({ fence }: ClickHouseDesired, { servers }: ClickHouseFacts, goesOver: boolean): string[] {
  if (fence === "stopped") return ["SELECTs fail while writes are paused"];
  if (servers.every(({ version }) => reloadsZooKeeper(version))) return [];
  return [
    `SELECTs fail while the replicas restart, ${goesOver ? "one after the other" : "all at the same time"}`,
  ];
}

function onlyBySnapshot({ name }: ClickHouseDesired): Complaint {
  return {
    where: `consumers.${name}`,
    found: "a ClickHouse consumer, while the strategy moves only a part of the tree",
    expected: "strategy snapshot: replicas that come back must find the very ensemble that they left",
    next: "Use strategy snapshot, or take ClickHouse out of this migration's consumers.",
  };
}
