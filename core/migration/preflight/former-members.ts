/** Stores which hosts have had which server ids (`install/roster.ts`), and finds former members that run. */
import { z } from "zod";
import { defineProblem, gatherOrRefuse, ifReachable, type Problem } from "../../engine/errors";
import type { Host } from "../../host/contract";
import { createMigrationDirectory, getMigrationDirectory } from "../../journal/state-directory";
import { getEnsembleId, type EnsembleArgs } from "../../zookeeper/config/args";
import { isProcessUp } from "../../zookeeper/protocol/srvr";
import { formatDisableCommand } from "../../zookeeper/server/disable";
import type { Ensemble, Server } from "../../zookeeper/server/ensemble";
import type { RuntimeContext } from "../../zookeeper/steps/definition/runtime";
import { inspectInstallation } from "../../zookeeper/steps/install/installation";
import { mergeIdRecords, type IdRecord, type Roster } from "../../zookeeper/steps/install/roster";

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
  const suspects = (await readIdRecords(hosts, args)).filter(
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

const idRecordsSchema = z.array(
  z.object({
    id: z.int().min(1).max(255),
    address: z.string().regex(/^[\w.:%-]+$/),
    wasLost: z.boolean(),
    isIssued: z.literal(true).optional(),
  }),
);

/** Merges the records of the reachable hosts. */
export async function readIdRecords(hosts: readonly Host[], args: EnsembleArgs): Promise<IdRecord[]> {
  const files = await Promise.all(hosts.map((host) => ifReachable(host.readFile(getIdRecordsPath(args)))));
  const records = files.flatMap((file) => {
    try {
      return idRecordsSchema.safeParse(JSON.parse(String(file ?? "[]"))).data ?? [];
    } catch {
      return [];
    }
  });
  // A leaving host's own copy still says that its id is issued.
  return mergeIdRecords([...records, ...records.filter(({ isIssued }) => !isIssued)]);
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
      await runtime.host(name).writeFile(getIdRecordsPath(args), text, { mode: "0600" });
    }),
  );
}

function getIdRecordsPath(args: EnsembleArgs): string {
  return `${getMigrationDirectory(getEnsembleId(args))}/former-members.json`;
}

const formerMemberRunsProblem = defineProblem(
  "former-member-runs",
  ({ id, address }: IdRecord, { dataLogDir }: EnsembleArgs) => ({
    where: address,
    found: `a running server on the host of the former member with id ${id}, which could not be disabled`,
    expected: "no server there, because it serves clients outside the ensemble's control",
    fix: `Switch that host off, or stop the server and run there: ${formatDisableCommand(dataLogDir)}`,
  }),
);
