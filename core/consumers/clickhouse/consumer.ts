/** ClickHouse as a consumer: a replica set that uses ZooKeeper for its replication. */
import { namesOf } from "../../arguments/hosts";
import type { ConsumerKind, Direction, ObservedConsumer } from "../driver";
import { lastOfKind, onEach } from "../driver";
import type { Problem } from "../../engine/errors";
import { releasesEarly } from "../../engine/step";
import { secretsOf } from "./asked-server";
import { checksumsOfClickHouse, checkClickHouse, diffsOfClickHouse } from "./check";
import type { ClickHouseArgs } from "./args";
import { clickhouseSchema } from "./args";
import { formatImpact } from "./impact";
import type { ClickHouseFacts, ReplicaServerFacts } from "./observe";
import { observeClickHouse } from "./observe";
import {
  canRedirect,
  preflightClickHouse,
  fenceClickHouse,
  redirectClickHouse,
  repeatPreflight,
  repointClickHouse,
} from "./plan";
import { editConfig } from "./steps/edit-config";
import { clickhouseHandlers } from "./steps/kinds";
import { reloadsZooKeeper, retriesInserts } from "./version";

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
  secretsOf,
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
  async observe(world, desired, { from, to, joins, operation, past: { worked, fencedBy } }) {
    // A server keeps the addresses that it started with, even if its file has changed since.
    const mayJoin = worked.on === to || worked.perhapsOn === to;
    const direction = { from, to: joins, restore: to === "source" };
    const facts = await observeClickHouse(world, desired, {
      ...direction,
      operation,
      isFenced: fencedBy !== undefined,
    });
    return observed(desired, facts, { mayJoin, fencedBy, direction });
  },
  offline,
  // If a server writes there, its session shows it.
  worksOn: async () => false,
  // We must check again whether the servers can still be restarted one by one.
  beginsAgain: ({ plan }) => releasesEarly(plan),
  handlers: clickhouseHandlers,
} satisfies ConsumerKind<ClickHouseArgs> & { readonly schema: unknown };

interface Status {
  /** Whether one of its servers may have started with the addresses of the side that it will join. */
  readonly mayJoin: boolean;
  /** Id of the move that left it fenced. */
  readonly fencedBy?: string;
  /** Missing for a plan that is only shown. */
  readonly direction?: Direction;
}

function offline(desired: ClickHouseArgs): ObservedConsumer {
  return observed(desired, { servers: namesOf(desired.hosts).map((name) => ({ name })) }, { mayJoin: false });
}

function observed(
  desired: ClickHouseArgs,
  facts: ClickHouseFacts,
  { mayJoin, fencedBy, direction }: Status,
): ObservedConsumer {
  return {
    consumer: desired,
    check: ({ healthMatters, carries }) => [
      ...(direction ? checkClickHouse(desired, facts, { ...direction, healthMatters }) : []),
      ...(carries === "everything" ? [] : [onlyBySnapshot(desired)]),
    ],
    mayRecover: facts.servers.every(({ silence }) => silence?.mayPass !== false),
    fence: (fencing) => ({
      check: fencedBy === undefined ? repeatPreflight(desired, facts, fencing) : [],
      stop: fenceClickHouse(desired, facts, { ...fencing, mayJoin }),
    }),
    // A server that may start with the joined side's addresses is stopped before that side serves.
    redirection: () =>
      !mayJoin && canRedirect(desired, facts) ? redirectClickHouse(desired, facts) : undefined,
    preflight: (forward) => preflightClickHouse(desired, facts, forward),
    repoint: (direction) => repointClickHouse(desired, facts, { ...direction, fencedBy }),
    // The servers may have loaded the changed file. We check them, and restart those that have.
    repair: (stages) => stages.filter(({ phase }) => phase !== "release"),
    edits: (stages) => lastOfKind(stages, editConfig.kind),
    diffs: (to) => diffsOfClickHouse(facts, to),
    files: checksumsOfClickHouse(facts),
    found: [],
    impact: ({ isRedirected, stopServers }) =>
      describeImpact(desired, facts, { isRedirected, isKeptOut: stopServers || mayJoin }),
    excluded: [],
    afterwards: () =>
      observed(
        desired,
        { servers: facts.servers.map((server) => ({ ...server, replicas: undefined })) },
        { mayJoin: false },
      ),
  };
}

/** @param isKeptOut whether the servers must be kept from an ensemble that serves */
function describeImpact(
  { fence, writers }: ClickHouseArgs,
  { servers }: ClickHouseFacts,
  { isRedirected, isKeptOut }: { readonly isRedirected: boolean; readonly isKeptOut: boolean },
): string[] {
  if (fence === "stopped") return ["inserts and SELECTs fail while writes are paused"];
  const stopped = servers.filter(({ blockable }) => isKeptOut && !(blockable && "uid" in blockable));
  const running = servers.filter((server) => !stopped.includes(server));
  const restarted = running.filter(({ version }) => !reloadsZooKeeper(version));
  const failing = running.filter(({ version }) => version !== undefined && !retriesInserts(version));
  const impacts = running.flatMap(({ name, impact }) => (impact ? [[name, impact] as const] : []));
  const whyNot = new Set(
    stopped.flatMap(({ blockable }) => (blockable && "whyNot" in blockable ? [blockable.whyNot] : [])),
  );
  const order =
    isRedirected && canRedirect({ fence }, { servers }) ? "one after the other" : "all at the same time";
  const about = (some: readonly ReplicaServerFacts[], line: string) =>
    some.length === 0
      ? []
      : [some.length === servers.length ? line : `${some.map(({ name }) => name).join(", ")}: ${line}`];
  return [
    ...about(
      stopped,
      `stopped while writes are paused, so inserts and SELECTs fail${whyNot.size > 0 ? ` (${[...whyNot].join("; ")})` : ""}`,
    ),
    ...about(failing, "inserts fail during the pause, since ClickHouse retries them only from 23.8 on"),
    ...about(restarted, `SELECTs fail while the replicas restart, ${order}`),
    ...formatImpact(new Map(impacts), writers.pause.length > 0),
  ];
}

function onlyBySnapshot({ name }: ClickHouseArgs): Problem {
  return {
    where: `consumers.${name}`,
    found: "a ClickHouse consumer, while the strategy moves only a part of the tree",
    expected: "strategy snapshot: replicas that come back must find the very ensemble that they left",
    fix: "Use strategy snapshot, or take ClickHouse out of this migration's consumers.",
  };
}
