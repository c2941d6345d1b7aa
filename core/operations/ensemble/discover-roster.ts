/**
 * Finds the hosts that take part in a change of a managed ensemble, its _roster_, and gives each a server id. Changes nothing.
 *
 * The roster has the members that the arguments ask for (`wanted`), and the members that leave. A member leaves if the arguments
 * lack it, but the last successful update or a server's zoo.cfg has it. It is _lost_ if we cannot log in to its host.
 *
 * Every host stores _id records_, which say which address has had which server id, so that no id is ever given to a second host.
 */
import { listHostNames } from "../../arguments/hosts";
import { askEach, listEvidence, RETHROW_FAILED } from "../../engine/ask";
import type { Hosts } from "../../host/contract";
import { getEnsembleId, type EnsembleArgs } from "../../zookeeper/config/args";
import { hasLeader, type SrvrAnswer } from "../../zookeeper/protocol/srvr";
import type { Server } from "../../zookeeper/server/ensemble";
import { readIdRecords, type IdRecord } from "../../zookeeper/server/id-records";
import type { Sighting } from "../../zookeeper/steps/install/authoritative-lists";
import { inspectInstallation } from "../../zookeeper/steps/install/installation";
import {
  buildFirstRoster,
  buildRoster,
  listLeavingHosts,
  type Roster,
} from "../../zookeeper/steps/install/roster";
import { requireLostMembersStopped } from "./check-lost-members";
import { withQuickEnsembleRuntime } from "./ensemble-runtime";

/**
 * @param previousHosts the hosts of the last successful update. Only these still have the logins of the members that leave
 * @throws Refusal if the server of a lost member is running
 */
export async function discoverRoster(args: EnsembleArgs, previousHosts: Hosts = {}): Promise<Roster> {
  const leavingWithLogin = listLeavingHosts(args.hosts, previousHosts);
  const allHosts = { ...args.hosts, ...leavingWithLogin };
  return withQuickEnsembleRuntime({ ...args, hosts: allHosts }, async (runtime) => {
    const { servers } = runtime.ensemble("target");
    const isFirstInstallation = !args.installedIds && listHostNames(leavingWithLogin).length === 0;
    if (isFirstInstallation) return buildFirstRoster(args, await readIdRecordsOn(servers, args));

    const sightings = await sightServers(servers, args);
    const reachedServers = servers.filter(({ name }) => sightings.has(name));
    const records = await readIdRecordsOn(reachedServers, args);
    const roster = buildRoster(args, { leaving: leavingWithLogin, sightings, records });
    await requireLostMembersStopped(roster, { leavingWithLogin, reachedServers, sightings });
    return roster;
  });
}

function readIdRecordsOn(servers: readonly Server[], args: EnsembleArgs): Promise<IdRecord[]> {
  const hosts = servers.map(({ host }) => host);
  return readIdRecords(hosts, getEnsembleId(args));
}

/** Returns, by name, whether each reachable host's server runs and which voters it lists. */
async function sightServers(servers: readonly Server[], args: EnsembleArgs): Promise<Map<string, Sighting>> {
  const answers = await askEach(servers, (server) => inspectServer(server, args), RETHROW_FAILED);
  const inspected = listEvidence(answers);
  const ensembleHasLeader = inspected.some(hasLeader);

  const sightings = new Map<string, Sighting>();
  for (const { server, voters, answer } of inspected) {
    const isLeaving = !(server.name in args.hosts);
    const isRunning = countsAsRunning(answer, { isLeaving, ensembleHasLeader });
    sightings.set(server.name, { address: server.address, voters, isRunning });
  }
  return sightings;
}

interface InspectedServer {
  readonly server: Server;
  readonly voters: Sighting["voters"];
  readonly answer: SrvrAnswer;
}

async function inspectServer(server: Server, args: EnsembleArgs): Promise<InspectedServer> {
  const [{ voters, isManaged, versions }, answer] = await Promise.all([
    inspectInstallation(server.host, args),
    server.status(),
  ]);
  // The voters of any other installation on the host say nothing about this ensemble.
  const isOurInstallation = isManaged || versions.includes(args.version);
  return { server, voters: isOurInstallation ? voters : [], answer };
}

/** A leaving server that is stuck counts as stopped, so that no plan relies on its vote. */
function countsAsRunning(
  { kind }: SrvrAnswer,
  { isLeaving, ensembleHasLeader }: { readonly isLeaving: boolean; readonly ensembleHasLeader: boolean },
): boolean {
  if (kind === "refused") return false;
  if (!isLeaving) return true;
  const hangs = kind === "late";
  const staysOutsideQuorum = kind === "notServing" && ensembleHasLeader;
  return !hangs && !staysOutsideQuorum;
}
