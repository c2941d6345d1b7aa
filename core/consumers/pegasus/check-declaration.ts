/**
 * Compares the Pegasus consumer's arguments `metas` and `shell` with the meta servers that Pegasus itself lists. A
 * mismatch says nothing about the cluster's health, but a meta server that is left out would stay on the abandoned
 * ensemble, and lead a second cluster there. Pure.
 */
import { defineProblem, type Problem } from "../../engine/errors";
import { splitHostAndPort } from "../../host/host-and-port";
import { listClusterOption } from "./cluster-option";
import type { ClusterInfo } from "./read/cluster-info";
import type { MetaEndpoint, ShellLocation } from "./shell-location";

/** Refuses a host with several meta servers of one cluster, because a consumer has one file and one pair of commands. */
export function checkOneMetaOnHost(meta: MetaEndpoint, serverList: readonly string[]): Problem[] {
  // `meta.names` has every `host:port` by which Pegasus may refer to this meta.
  const hostAliases = meta.names.map((server) => splitHostAndPort(server)[0]);
  const serversOnHost = serverList.filter((server) => hostAliases.includes(splitHostAndPort(server)[0]));
  return serversOnHost.length > 1 ? [sharedHostProblem(meta.name, serversOnHost)] : [];
}

/**
 * Checks that Pegasus lists exactly the declared metas. Returns at most one problem, because a mismatch usually shows
 * in several ways.
 */
export function checkMetasMatch(
  consumer: string,
  metas: readonly MetaEndpoint[],
  { metaServers, primaryMetaServer }: Pick<ClusterInfo, "metaServers" | "primaryMetaServer">,
): Problem[] {
  const where = `consumers.${consumer}.metas`;
  const listed = [...new Set(metaServers.concat(primaryMetaServer ?? []))];
  const onlyInPegasus = listed.filter((server) => !metas.some(({ names }) => names.includes(server)));
  const onlyInArguments = findMetasMissingFrom(listed, metas);
  if (onlyInPegasus.length > 0 && onlyInArguments.length > 0)
    return [otherServersProblem(where, onlyInPegasus, onlyInArguments)];
  if (onlyInPegasus.length > 0) return [undeclaredProblem(where, onlyInPegasus)];
  return onlyInArguments.length > 0 ? [unlistedProblem(where, onlyInArguments)] : [];
}

/**
 * Checks that the `--cluster` option in the argument `shell` lists every meta server. An incomplete list goes
 * unnoticed while all of them run, because each forwards requests to the leader. It would fail only during the move,
 * when an omitted server may be the only one that runs.
 */
export function checkShellListsMetas(consumer: string, { run, metas }: ShellLocation): Problem[] {
  const listed = listClusterOption(run);
  const omitted = findMetasMissingFrom(listed, metas);
  return listed.length > 0 && omitted.length > 0 ? [shellOmitsMetaProblem(consumer, omitted)] : [];
}

/** Returns the host names of the declared metas that no `host:port` in `servers` refers to. */
function findMetasMissingFrom(servers: readonly string[], metas: readonly MetaEndpoint[]): string[] {
  return metas
    .filter(({ names }) => !servers.some((server) => names.includes(server)))
    .map(({ name }) => name);
}

const shellOmitsMetaProblem = defineProblem(
  "pegasus-shell-omits-meta",
  (consumer: string, hosts: readonly string[]) => ({
    where: `consumers.${consumer}.shell`,
    message: `--cluster does not list the meta server on ${hosts.join(", ")}, which may be the only one that runs during the move.`,
    fix: "List the address and port of every meta server there.",
  }),
);

/** Ends a sentence of advice. The restart is needed because the leader reports the list that it loaded at its start. */
const RELOAD_ADVICE =
  "server_list in each meta server's config.ini, and restart the running ones, one at a time";

const sharedHostProblem = defineProblem(
  "pegasus-metas-share-host",
  (where: string, servers: readonly string[]) => ({
    where,
    message: `the Pegasus meta servers ${servers.join(", ")} are on the same host, as in a onebox. That is not supported.`,
    fix: `Keep one meta server on this host. Stop the others, remove them from ${RELOAD_ADVICE}. Or write the stack without this cluster, which is then forwarded like any other client.`,
  }),
);

const otherServersProblem = defineProblem(
  "pegasus-metas-differ",
  (where: string, servers: readonly string[], hosts: readonly string[]) => ({
    where,
    message: `Pegasus lists the meta servers ${servers.join(", ")}, which match no address and port of ${hosts.join(", ")}.`,
    fix: "Check that metas, configPath and the --cluster of shell belong to the same cluster. If a host is behind NAT, set its address to the one that Pegasus lists.",
  }),
);

const undeclaredProblem = defineProblem(
  "pegasus-meta-undeclared",
  (where: string, servers: readonly string[]) => ({
    where,
    message: `Pegasus also lists ${servers.join(", ")}. A meta server that is left out could lead a second cluster.`,
    fix: `Add its host to metas. If it is gone for good, keep it switched off, remove it from ${RELOAD_ADVICE}.`,
  }),
);

const unlistedProblem = defineProblem(
  "pegasus-meta-not-listed",
  (where: string, hosts: readonly string[]) => ({
    where,
    message: `Pegasus lists no meta server on ${hosts.join(", ")}.`,
    fix: `If that host runs none of this cluster, remove it from metas. Otherwise add it to ${RELOAD_ADVICE}.`,
  }),
);
