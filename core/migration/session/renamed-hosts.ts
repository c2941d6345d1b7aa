/**
 * Refuses to go on with an unfinished run if the operator has renamed a host that the run still needs. Pure.
 *
 * Steps, their params and their results refer to hosts by name. An undo would take a renamed host for a removed one, and skip its
 * steps. A server that has received a partial copy would then keep running beside members that serve clients again, or a
 * consumer would stay stopped. A plan records the address of each host, so a host was renamed if such an
 * address has another name now.
 */
import { defineProblem, Refusal } from "../../engine/errors";
import { formatRun, type Run } from "../../engine/journal";
import { advise, restore, SAME_COMMAND } from "../../engine/remedy";
import { getHostAddress } from "../../zookeeper/config/args";
import type { MigrationArgs } from "../inputs/args";
import { getConsumerHostAddresses } from "../plan/choices";
import { readMoveState } from "../state/move-state";
import { listRenamedMembers, type RenamedHost } from "../state/recorded-members";

/** @throws Refusal with a problem for each such host */
export function requireHostNamesUnchanged(run: Run, args: MigrationArgs): void {
  const renamedHosts = [
    ...listRenamedServersStillNeeded(run, args),
    ...listRenamedConsumerHostsStillNeeded(run, args),
  ];
  if (renamedHosts.length > 0) throw new Refusal(renamedHosts.map((host) => hostRenamedProblem(run, host)));
}

function listRenamedServersStillNeeded(run: Run, args: MigrationArgs): RenamedHost[] {
  // An unfinished move may still need any server, unless only its clean-up is left (the state `tidying`).
  const needsAllServers = run.outcome === undefined && readMoveState(run) !== "tidying";
  const renamed = listRenamedMembers(run.plan.members, getServerAddresses(args));
  return renamed.filter(({ oldName }) => needsAllServers || hasStepToUndo(run, oldName));
}

function listRenamedConsumerHostsStillNeeded(run: Run, args: MigrationArgs): RenamedHost[] {
  const renamed = listRenamedMembers(run.plan.consumerHosts, getConsumerHostAddresses(args));
  return renamed.filter(({ oldName }) => hasStepToUndo(run, oldName));
}

/** Returns the address of each host of both ensembles, by its current name. */
function getServerAddresses({ source, target }: MigrationArgs): Record<string, string> {
  const addresses = [source, target].flatMap(({ hosts }) =>
    Object.keys(hosts).map((name) => [name, getHostAddress(hosts, name)] as const),
  );
  return Object.fromEntries(addresses);
}

function hasStepToUndo({ begunSteps }: Run, hostName: string): boolean {
  return begunSteps.some(({ host, undo }) => host === hostName && undo !== undefined);
}

const hostRenamedProblem = defineProblem(
  "run-host-renamed",
  (run: Run, { oldName, newName }: RenamedHost) => ({
    where: "hosts",
    message: `the host ${oldName} was renamed to ${newName}, but an unfinished run (${formatRun(run)}) knows it by the old name.`,
    ...advise`Set ${restore("hosts", "the name")} back to ${oldName}, and run ${SAME_COMMAND} again. Rename the host once the move is
    finished or undone, or the standby is discarded.`,
  }),
);
