/**
 * Checks the connections of a stack without connecting. If several hosts have the same mistake, it is reported once,
 * with the place where it was made.
 */
import { connectionSchema } from "../arguments/hosts";
import { isMap } from "../arguments/schema-lookup";
import { formatFinding, formatHostList, type Problem } from "../engine/errors";
import { groupBy } from "../engine/group-by";
import { joinHostAndPort } from "../host/host-and-port";
import { hostKeyUnknownProblem } from "../host/ssh/host-key-errors";
import { checkConnection } from "../host/ssh/login";
import type { PlainObject } from "./connections";
import { DEFAULT_SSH_PORT } from "./known-hosts";

export interface CompletedConnection {
  /** The connection's path in the arguments. */
  readonly where: string;
  /** The settings that the user has written for this host alone. */
  readonly written: PlainObject;
  /** Those settings, completed with the shared ones and with OpenSSH's (`connections.ts`). Not validated yet. */
  readonly connection: unknown;
}

/** @param shared the settings for all connections, from the stack's `ssh` and its secrets */
export function checkLogins(connections: readonly CompletedConnection[], shared: PlainObject): Problem[] {
  const loginProblems = connections.flatMap((connection) => checkExceptUnknownKeys(connection, shared));
  // The key of a connection with a mistake was looked up under a wrong name or port.
  const hostKeyProblems = checkHostKeysKnown(
    connections.map(({ connection }) => connectionSchema.safeParse(connection).data),
  );
  return [...hostKeyProblems, ...mergeDuplicateProblems(loginProblems)];
}

/** Leaves out unknown host keys, which {@link checkHostKeysKnown} reports for all hosts together. */
function checkExceptUnknownKeys(
  { where, written, connection }: CompletedConnection,
  shared: PlainObject,
): Problem[] {
  const { data } = connectionSchema.safeParse(connection);
  // Skip a connection that does not fit the schema, because the schema check reports it.
  if (!data) return [];
  return checkConnection(data, where)
    .filter((problem) => !hostKeyUnknownProblem.matches(problem))
    .map((problem) => ({ ...problem, where: findPathToCorrect(problem.where, written, shared) }));
}

/**
 * A problem is found in a host's completed connection, but the user may have made the mistake in a shared setting.
 * Returns the path at which to correct it:
 *
 * | the problem concerns                         | path                                      |
 * | -------------------------------------------- | ----------------------------------------- |
 * | a whole connection, which lacks a login      | `ssh`, where a login for all hosts is set |
 * | a field that comes from the shared settings  | `ssh.FIELD`, or `sshPrivateKey`           |
 * | any other field                              | `problemPath`                             |
 *
 * @param problemPath such as `source.hosts.zk1.connection.privateKeyFile`
 */
function findPathToCorrect(problemPath: string, hostSettings: PlainObject, shared: PlainObject): string {
  const field = problemPath.split(".").at(-1) ?? "";
  const isWholeConnection = field === "connection" || field === "proxy";
  if (isWholeConnection) return "ssh";
  const isFromShared = hostSettings[field] === undefined && shared[field] !== undefined;
  if (!isFromShared) return problemPath;
  return field === "privateKey" ? "sshPrivateKey" : `ssh.${field}`;
}

function checkHostKeysKnown(connections: readonly unknown[]): Problem[] {
  const hosts = [...new Set(connections.flatMap(listHostsWithoutKey))];
  return hosts.length === 0 ? [] : [hostKeyUnknownProblem(formatHostList(hosts))];
}

function listHostsWithoutKey(connection: unknown): string[] {
  if (!isMap(connection)) return [];
  const { host, port = DEFAULT_SSH_PORT, hostKey, insecureIgnoreHostKey, proxy } = connection;
  const jumpHosts = listHostsWithoutKey(proxy);
  if (typeof host !== "string" || hostKey !== undefined || insecureIgnoreHostKey === true) return jumpHosts;
  return [...jumpHosts, port === DEFAULT_SSH_PORT ? host : joinHostAndPort(host, String(port))];
}

function mergeDuplicateProblems(problems: readonly Problem[]): Problem[] {
  const toMergeKey = (problem: Problem) => `${formatFinding(problem)} ${problem.fix}`;
  return groupBy(problems, toMergeKey).map((same) => ({
    ...same[0],
    where: formatHostList([...new Set(same.map(({ where }) => where))]),
  }));
}
