/** The reasons not to move a ClickHouse replica set, and the diffs that a reviewer sees. Pure. */
import { isDeepStrictEqual } from "node:util";
import { checksumsOf, type Direction } from "../driver";
import { diffsOf } from "../../editors/diffs";
import { decodeText } from "../../editors/text";
import type { Problem } from "../../engine/errors";
import type { Side } from "../../zookeeper/side";
import { sideNames } from "./block";
import { checkClaims, checkEditable, checkFiles, checkUsesSource, noPlace } from "./check-configuration";
import { nodesOf, secretsIn, writeEach } from "./config-file";
import type { Configuration } from "./configuration";
import type { ClickHouseArgs } from "./args";
import { problemsOf } from "./health";
import { isWell, type ClickHouseFacts, type Preflight, type ReplicaServerFacts } from "./observe";

export function checkClickHouse(
  desired: ClickHouseArgs,
  facts: ClickHouseFacts,
  options: Direction & { readonly healthMatters: boolean },
): Problem[] {
  const problems = facts.servers.flatMap((server) => checkServer(desired, server, options));
  return options.healthMatters ? [...problems, ...checkUndeclared(facts)] : problems;
}

function checkServer(
  desired: ClickHouseArgs,
  server: ReplicaServerFacts,
  { healthMatters, ...direction }: Direction & { readonly healthMatters: boolean },
): Problem[] {
  const { name, configuration, preflight, silence } = server;
  if (!configuration) {
    return [
      {
        where: name,
        found: `no SSH connection: ${server.unreachable}`,
        expected: "every replica reachable over SSH",
        fix: "A replica that is left behind would be split off. Fix the host, or take it out of the consumer's hosts.",
      },
    ];
  }
  const health = healthMatters ? checkHealth(server) : [];
  if (healthMatters && silence) return health;
  const configured = { name, configuration };
  const uses =
    healthMatters && preflight
      ? [
          ...checkUsesSource(configured, preflight),
          ...checkClaims(configured, desired, preflight),
          ...checkDatabase(name, desired, preflight),
        ]
      : [];
  const files = [
    ...checkEditable(configured),
    ...changedIn(configuration, direction).flatMap((path) => server.obstacles?.get(path) ?? []),
    // A rollback of a server that does not work is tried all the same.
    ...(preflight && (healthMatters || isWell(server)) ? checkFiles(configured, preflight) : []),
  ];
  const isUnexplained = configuration.edited.length === 0 && uses.length + files.length === 0;
  return [
    ...uses,
    ...files,
    ...(isUnexplained ? [noPlace(configured, sideNames(direction).left)] : []),
    ...health,
  ];
}

/** The paths of the edited files, without those that already name the wanted servers. */
function changedIn({ edited, files, sidesOf }: Configuration, { to, restore }: Direction): string[] {
  const mustChange = (path: string, element: string) => {
    const nodes = files.find((file) => file.path === path)?.elements.get(element) ?? [];
    return restore ? sidesOf(nodes).left : !isDeepStrictEqual(nodes, nodesOf(to));
  };
  return edited.flatMap(({ path, elements }) =>
    elements.some((one) => mustChange(path, one)) ? [path] : [],
  );
}

/** One unified diff for each file, with secrets masked. A file that already names the wanted nodes has none. */
export function diffsOfClickHouse(facts: ClickHouseFacts, to: Side): Record<string, string[]> {
  const each = editedOf(facts).map(({ name, path, content: config, elements }) => {
    const wanted = new Map(elements.map((element) => [element, nodesOf(to)]));
    const edit = (before: Buffer) => decodeText(writeEach(before, path, wanted)).text;
    return diffsOf([{ name, config }], { path, edit, findSecrets: secretsIn(path) });
  });
  return Object.fromEntries(each.flatMap((diffs) => Object.entries(diffs)));
}

export function checksumsOfClickHouse(facts: ClickHouseFacts): Record<string, string> {
  const each = editedOf(facts).map(({ name, path, content: config }) =>
    checksumsOf(path, [{ name, config }]),
  );
  return Object.fromEntries(each.flatMap((sums) => Object.entries(sums)));
}

function editedOf({ servers }: ClickHouseFacts) {
  return servers.flatMap(({ name, configuration }) =>
    (configuration?.edited ?? []).map((file) => ({ name, ...file })),
  );
}

function checkDatabase(where: string, { canary, query }: ClickHouseArgs, { engine }: Preflight): Problem[] {
  if (!canary || engine !== undefined) return [];
  return [
    {
      where,
      found: `no database ${query.database}`,
      expected: "the database for the canary on every replica",
      fix: "Name another one in query.database, or set canary: false.",
    },
  ];
}

function checkHealth({ name: where, replicas, silence }: ReplicaServerFacts): Problem[] {
  const expected = "every replicated table writable before the move begins";
  const problems = replicas
    ? problemsOf(replicas)
    : [silence ?? { found: "no answer of ClickHouse", fix: "Start it." }];
  return problems.map(({ found, fix }) => ({ where, found, expected, fix }));
}

function checkUndeclared({ undeclared = [] }: ClickHouseFacts): Problem[] {
  return undeclared.map(({ table, replica, host }) => ({
    where: host,
    found: `${replica}, a replica of ${table}, on a host that the consumer does not name`,
    expected: "every replica of the set among the consumer's hosts: one that is left behind splits the set",
    fix: "Add its host to the consumer's hosts, or drop the replica if it is gone for good.",
  }));
}
