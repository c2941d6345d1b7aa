/**
 * Finds servers of a managed ensemble that run although they are no longer members. The candidates come from the records of
 * which hosts have had which server ids (`zookeeper/server/id-records.ts`).
 */
import { askEach, RETHROW_FAILED, type Answers } from "../../../engine/ask";
import { filterConcurrently } from "../../../engine/concurrently";
import { defineProblem, type Problem } from "../../../engine/errors";
import { advise, disableServerAt, SAME_COMMAND } from "../../../engine/remedy";
import { getEnsembleId, type EnsembleArgs } from "../../../zookeeper/config/args";
import { isProcessUp } from "../../../zookeeper/protocol/srvr";
import { probePort } from "../../../zookeeper/protocol/try-port";
import { formatDisableCommand } from "../../../zookeeper/server/disable";
import { askStatus, type Ensemble, type Server } from "../../../zookeeper/server/ensemble";
import { readIdRecords, type IdRecord } from "../../../zookeeper/server/id-records";
import { inspectInstallation, type HostInstallation } from "../../../zookeeper/steps/install/installation";

/**
 * Finds the servers that run although they are not members: one that was removed while its host was unreachable, or one
 * whose addition was abandoned. Such a server has no vote, but a leader lets it follow and pass on its clients' writes
 * (`LearnerHandler.run`), even while a firewall rule keeps clients away from the members.
 */
export async function checkFormerMembersStopped(ensemble: Ensemble, args: EnsembleArgs): Promise<Problem[]> {
  const formerMembers = await listFormerMembers(ensemble, args);
  const running = await filterConcurrently(formerMembers, ({ address }) =>
    isZooKeeperRunningAt(ensemble.servers, address),
  );
  return running.map((record) => formerMemberRunsProblem(record, args));
}

/** Lists the hosts that have had a server id, are no members now, and may never have been disabled. */
async function listFormerMembers({ servers }: Ensemble, args: EnsembleArgs): Promise<IdRecord[]> {
  const isInArguments = ({ address }: IdRecord) => servers.some((server) => server.address === address);

  // 1. The records name the suspects: hosts that were removed while they were unreachable, and hosts that were given an id
  // but are not in the arguments.
  const hosts = servers.map(({ host }) => host);
  const records = await readIdRecords(hosts, getEnsembleId(args));
  const suspects = records.filter(
    (record) => record.status === "lost" || (record.status === "issued" && !isInArguments(record)),
  );
  if (suspects.length === 0) return [];

  // 2. A suspect may be a member after all, because the arguments are outdated after an interrupted change. So the servers'
  // own lists of voters decide. The arguments count only if no such list can be read.
  const installations = await askEach(servers, ({ host }) => inspectInstallation(host, args), RETHROW_FAILED);
  const isMember = (suspect: IdRecord) => {
    const voters = listVotersKnownToOthers(suspect, installations);
    return voters.length > 0 ? voters.includes(suspect.address) : isInArguments(suspect);
  };
  return suspects.filter((suspect) => !isMember(suspect));
}

/**
 * Lists the addresses of the voters in the configurations of the other servers that have answered. The suspect's own configuration
 * is ignored, because a server that has missed its removal still lists itself.
 */
function listVotersKnownToOthers(
  suspect: IdRecord,
  installations: Answers<Server, HostInstallation>,
): string[] {
  const addresses: string[] = [];
  for (const [server, installation] of installations) {
    if (server.address === suspect.address || installation.state !== "known") continue;
    addresses.push(...installation.value.voters.map(({ address }) => address));
  }
  return addresses;
}

/** We may have no login on a former member's host, so it is probed over the network, from the current members' hosts. */
async function isZooKeeperRunningAt(members: readonly Server[], address: string): Promise<boolean> {
  const witnesses = await listServersThatReach(members, address);
  return witnesses.length > 0;
}

/** Returns the names of the servers from whose hosts a running ZooKeeper answers at the address. */
export async function listServersThatReach(servers: readonly Server[], address: string): Promise<string[]> {
  const witnesses = await filterConcurrently(servers, (server) => reachesZooKeeper(server, address));
  return witnesses.map(({ name }) => name);
}

/** Also probes the election ports, because a firewall rule may close the client port of a server that runs. */
async function reachesZooKeeper(server: Server, address: string): Promise<boolean> {
  const { host, ensemble } = server;
  const [{ answer }, ...electionProbes] = await Promise.all([
    askStatus(server, { quick: true, from: host, address }),
    ...(ensemble.electionPorts ?? []).map((port) => probePort({ host, port, address })),
  ]);
  return isProcessUp({ answer }) || electionProbes.some(({ kind }) => kind === "open");
}

const formerMemberRunsProblem = defineProblem(
  "former-member-runs",
  ({ id, address }: IdRecord, { dataLogDir }: EnsembleArgs) => ({
    where: address,
    message:
      `the former member with id ${id}, which could not be disabled, is running. ` +
      "It may serve clients outside the ensemble's control.",
    ...advise`${disableServerAt(address, "Keep it from running")}, and run ${SAME_COMMAND} again. A pulumi up without other
      changes disables the server, if this stack has replaced the member and can log in there. Otherwise switch that host off, or stop the server and run there: \`${formatDisableCommand(dataLogDir)}\``,
  }),
);
