/** The reasons not to move a ClickHouse replica set, and the diffs that a reviewer sees. Pure. */
import { isDeepStrictEqual } from "node:util";
import type { Direction } from "../consumer";
import { diffsOf } from "../editors/diffs";
import { EditError } from "../editors/errors";
import { decodeText } from "../editors/text";
import type { Complaint } from "../engine/errors";
import type { Side } from "../zookeeper/side";
import {
  namesAny,
  nodesOf,
  readNodes,
  sayNodes,
  secretsIn,
  writeNodes,
  type ConfigLocation,
} from "./config-file";
import type { ClickHouseDesired } from "./desired";
import { problemsOf } from "./health";
import type { ClickHouseFacts, ReplicaServerFacts } from "./observe";

export function complainClickHouse(
  desired: ClickHouseDesired,
  facts: ClickHouseFacts,
  options: Direction & { readonly healthMatters: boolean },
): Complaint[] {
  const complaints = facts.servers.flatMap((server) => complainServer(desired, server, options));
  return options.healthMatters ? [...complaints, ...complainUndeclared(facts)] : complaints;
}

function complainServer(
  desired: ClickHouseDesired,
  server: ReplicaServerFacts,
  { healthMatters, ...direction }: Direction & { readonly healthMatters: boolean },
): Complaint[] {
  const where = `${server.name}:${desired.configPath}`;
  if (server.unreachable !== undefined) {
    return [
      {
        where: server.name,
        found: `no SSH connection: ${server.unreachable}`,
        expected: "every replica reachable over SSH",
        next: "A replica that is left behind would be split off. Fix the host, or take it out of the consumer's hosts.",
      },
    ];
  }
  if (server.config === undefined) {
    const expected = "the file that holds the ZooKeeper nodes";
    return [{ where, found: "no such file", expected, next: "Set configPath." }];
  }
  const place = placeOf(desired);
  return [
    ...complainElement(place, server.config, where),
    ...(mustChange(server.config, place, direction) ? (server.obstacles ?? []) : []),
    ...(healthMatters ? [...complainMerged(server, where), ...complainHealth(server)] : []),
  ];
}

/** One unified diff for each host, with secrets masked. It is empty if the file already names the wanted nodes. */
export function diffsOfClickHouse(
  desired: ClickHouseDesired,
  facts: ClickHouseFacts,
  to: Side,
): Record<string, string[]> {
  const edit = (config: Buffer) => decodeText(writeNodes(config, placeOf(desired), nodesOf(to))).text;
  const path = desired.configPath;
  return diffsOf(facts.servers, { path, edit, findSecrets: secretsIn(path) });
}

function placeOf({ configPath: path, element }: ClickHouseDesired): ConfigLocation {
  return { path, element };
}

function complainElement(place: ConfigLocation, config: Buffer, where: string): Complaint[] {
  try {
    writeNodes(config, place, [{ host: "probe", port: 2181 }]);
    return [];
  } catch (error) {
    if (error instanceof EditError) return [{ where, ...error.complaint }];
    throw error;
  }
}

/** False if the file already names the wanted servers, or if it was never edited and this is the way back. */
function mustChange(config: Buffer, place: ConfigLocation, { from, to, restore }: Direction): boolean {
  try {
    const nodes = readNodes(config, place);
    return restore ? namesAny(nodes, nodesOf(from)) : !isDeepStrictEqual(nodes, nodesOf(to));
  } catch (error) {
    if (error instanceof EditError) return true;
    throw error;
  }
}

function complainMerged({ merged }: ReplicaServerFacts, where: string): Complaint[] {
  if (!merged) return [];
  const { others, missing, files } = merged;
  if (others.length > 0) {
    return [
      {
        where,
        found: `only some of the servers that ClickHouse uses; it has loaded ${sayNodes(others)} from another file`,
        expected: "all nodes of the ensemble in this file: the others would stay on the old servers",
        next: `Look for them in ${files.join(", ") || "config.d"}, and leave the nodes in one file only.`,
      },
    ];
  }
  if (missing.length > 0) {
    return [
      {
        where,
        found: `${sayNodes(missing)}, which ClickHouse has not loaded`,
        expected: "the file that ClickHouse takes its ZooKeeper nodes from",
        next: `Correct configPath and element, or restart ClickHouse if the file has changed since it started. It has loaded ${files.join(", ") || "other files"}.`,
      },
    ];
  }
  return [];
}

function complainHealth(server: ReplicaServerFacts): Complaint[] {
  const where = server.name;
  const expected = "every replicated table writable before the move begins";
  if (!server.replicas) {
    const { found, next } = server.silence ?? { found: "no answer of ClickHouse", next: "Start it." };
    return [{ where, found, expected, next }];
  }
  const next = "Fix the table first: after the move nobody could tell what caused the problem.";
  return problemsOf(server.replicas).map((found) => ({ where, found, expected, next }));
}

function complainUndeclared({ undeclared = [] }: ClickHouseFacts): Complaint[] {
  return undeclared.map(({ table, replica, host }) => ({
    where: host,
    found: `${replica}, a replica of ${table}, on a host that the consumer does not name`,
    expected: "every replica of the set among the consumer's hosts: one that is left behind splits the set",
    next: "Add its host to the consumer's hosts, or drop the replica if it is gone for good.",
  }));
}
