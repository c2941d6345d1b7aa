/** Stores which hosts have had which server ids (`install/roster.ts`), and finds former members that run. */
import { defineProblem, gatherOrRefuse, ifReachable, type Problem } from "../../engine/errors";
import { advise, disableServerAt, SAME_COMMAND } from "../../engine/remedy";
import { createMigrationDirectory } from "../../journal/state-directory";
import { getEnsembleId, getHostAddress, type EnsembleArgs } from "../../zookeeper/config/args";
import { isProcessUp } from "../../zookeeper/protocol/srvr";
import { formatDisableCommand } from "../../zookeeper/server/disable";
import { listServerNames, type Ensemble, type Server } from "../../zookeeper/server/ensemble";
import type { RuntimeContext } from "../../zookeeper/steps/definition/runtime";
import { inspectInstallation } from "../../zookeeper/steps/install/installation";
import {
  getIdRecordsPath,
  mergeIdRecords,
  readIdRecords,
  type IdRecord,
} from "../../zookeeper/server/id-records";
import type { Roster } from "../../zookeeper/steps/install/roster";

/**
 * Finds the servers that run although they are no members: one that was removed while its host was unreachable, or one
 * whose addition was abandoned. Such a server has no vote, but a leader lets it follow and pass on its clients' writes
 * (`LearnerHandler.run`), even while the members are closed to clients.
 */
export async function checkFormerMembersStopped(
  { servers }: Ensemble,
  args: EnsembleArgs,
): Promise<Problem[]> {
  const hosts = servers.map(({ host }) => host);
  const isDeclared = ({ address }: IdRecord) => servers.some((server) => server.address === address);
  const suspects = (await readIdRecords(hosts, getEnsembleId(args))).filter(
    (record) => record.wasLost || (record.isIssued && !isDeclared(record)),
  );
  if (suspects.length === 0) return [];
  // After an interrupted change the arguments are outdated, so the other servers' lists decide who is a member.
  const installations = await Promise.all(hosts.map((host) => ifReachable(inspectInstallation(host, args))));
  const isMember = (record: IdRecord) => {
    const listed = servers.flatMap(({ address }, index) =>
      address === record.address ? [] : (installations[index]?.voters ?? []),
    );
    return listed.length > 0 ? listed.some(({ address }) => address === record.address) : isDeclared(record);
  };
  const checks = suspects
    .filter((record) => !isMember(record))
    .map(async (record) =>
      (await listServersThatReach(servers, record.address)).length > 0
        ? [formerMemberRunsProblem(record, args)]
        : [],
    );
  return (await Promise.all(checks)).flat();
}

/** Returns the names of the servers from whose hosts a running ZooKeeper answers at the address. */
export async function listServersThatReach(servers: readonly Server[], address: string): Promise<string[]> {
  const answers = await Promise.all(
    servers.map((server) => ifReachable(server.status({ quick: true, from: server.host, address }))),
  );
  return servers.filter((_, index) => isProcessUp({ answer: answers[index] })).map(({ name }) => name);
}

/** Records the ids of the new and the leaving members on every wanted host. */
export async function saveIdRecords(
  runtime: RuntimeContext,
  { args, wanted, idRecords }: Roster,
): Promise<void> {
  if (!idRecords) return;
  const text = `${JSON.stringify(idRecords)}\n`;
  await gatherOrRefuse(
    wanted.map(async (name) => {
      await createMigrationDirectory(runtime.host(name), runtime.migration);
      await runtime.host(name).writeFile(getIdRecordsPath(getEnsembleId(args)), text, { mode: "0600" });
    }),
  );
}

/** Records the members that the ensemble's removal cannot reach, so that the next installation avoids their ids. */
export async function recordLostMembers(
  runtime: RuntimeContext,
  args: EnsembleArgs,
  lost: readonly string[],
): Promise<void> {
  const updates = Object.entries(args.installedIds ?? {})
    .filter(([name]) => lost.includes(name))
    .map(([name, id]) => ({ id, address: getHostAddress(args.hosts, name), wasLost: true }));
  if (updates.length === 0) return;
  const wanted = listServerNames(runtime.ensemble("target")).filter((name) => !lost.includes(name));
  const records = await readIdRecords(
    wanted.map((name) => runtime.host(name)),
    getEnsembleId(args),
  );
  await saveIdRecords(runtime, { args, wanted, lost, idRecords: mergeIdRecords([...records, ...updates]) });
}

const formerMemberRunsProblem = defineProblem(
  "former-member-runs",
  ({ id, address }: IdRecord, { dataLogDir }: EnsembleArgs) => ({
    where: address,
    found: `a running server on the host of the former member with id ${id}, which could not be disabled`,
    expected: "no server there, because it serves clients outside the ensemble's control",
    ...advise`${disableServerAt(address, "Keep it from running")}, and run ${SAME_COMMAND} again. Either switch that host
      off, or stop the server and run there: ${formatDisableCommand(dataLogDir)}`,
  }),
);
