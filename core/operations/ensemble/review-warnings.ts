/**
 * The warnings that `pulumi preview` shows for a change to a managed ensemble. Changes nothing.
 *
 * The last of them lists _faults_: present troubles that do not refuse the change, but may make it fail. Examples are an unreachable
 * host, a server that hangs, and two hosts that cannot connect to each other.
 */
import { formatFaultWarning, listHostFaults } from "../../migration/preflight/hosts/host-faults";
import { collectChangeWarnings } from "../../migration/preflight/settings/ensemble-warnings";
import type { RuntimeContext } from "../../zookeeper/steps/definition/runtime";
import { isServing } from "../../zookeeper/steps/install/drift";
import { listNames, type ServerState } from "../../zookeeper/steps/install/observe";
import type { Round } from "../../zookeeper/steps/install/rounds";
import type { MemberChange } from "./consumer-session";
import type { Change } from "./decide-change";
import { listFollowingFaults } from "./follow-members";
import type { ReviewedChange } from "./reviewed-change";

const ALREADY_RESTORED =
  "restoreFrom has been applied before, and is ignored. To restore the same backup again, raise restoreFrom.attempt";

/** @param consumerChange which consumers are repointed to which members, if any are */
export async function collectWarnings(
  { runtime, roster, change, wantedArgs, wantedServers }: ReviewedChange,
  consumerChange: MemberChange | undefined,
): Promise<string[]> {
  const warnings = [...describeAcceptedLosses(runtime), ...collectChangeWarnings(roster, wantedServers)];

  // If the backup were still to be restored, the change would restart the servers on it, as older data.
  const isAlreadyRestored = wantedArgs.restoreFrom && !change.olderDataRows;
  if (isAlreadyRestored) warnings.push(ALREADY_RESTORED);

  const memberFaults = await listMemberFaults(runtime, change);
  const consumerFaults = consumerChange ? await listFollowingFaults(consumerChange) : [];
  return [...warnings, ...formatFaultWarning([...memberFaults, ...consumerFaults])];
}

function describeAcceptedLosses({ consent }: RuntimeContext): string[] {
  return consent.listAccepted().map((loss) => `acceptLoss accepts the loss ${loss}`);
}

/** Covers every server that some round needs, even a server that leaves later. */
async function listMemberFaults(
  runtime: RuntimeContext,
  { servers, rounds, reasonToStayStopped }: Change,
): Promise<string[]> {
  // Servers that stay stopped need not reach each other.
  if (reasonToStayStopped) return [];
  const neededServers = servers.filter(({ name }) => rounds.some((round) => runsInRound(name, round)));
  // If every installed member serves, there is no fault to look for, and probing the ports can be saved.
  if (neededServers.filter(isInstalled).every(isServing)) return [];

  const ensemble = runtime.ensemble("target").selectServers(listNames(neededServers));
  // The change restarts a server that hangs beside a working quorum, so such a server is not reported as a fault.
  const hungServers = neededServers.filter(({ mode }) => mode === "hung");
  return listHostFaults(ensemble, { restarted: listNames(hungServers) });
}

/** `lateLeaver` names a leaving member that keeps running until the others have restarted. */
function runsInRound(name: string, { live, lateLeaver }: Round): boolean {
  return live.includes(name) || lateLeaver === name;
}

/** Whether the host has the wanted release, or a zoo.cfg of any release. A host with neither is new, and cannot be serving yet. */
function isInstalled({ unpacked, voters = [] }: ServerState): boolean {
  return unpacked || voters.length > 0;
}
