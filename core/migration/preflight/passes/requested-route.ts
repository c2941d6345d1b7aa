/**
 * The first pass of a migration's checks (`../migration-checks.ts`). It finds the problems that refuse the migration
 * whatever `auto` chooses. The move's `route` is still the requested one here, in which `auto` counts as live.
 */
import { runActivity } from "../../../engine/activity";
import type { Problem } from "../../../engine/errors";
import { movesWholeEnsemble } from "../../../engine/route";
import { isManaged } from "../../../zookeeper/config/target";
import {
  checkDataDirArguments,
  checkLeaderHasSnapshot,
  checkQuorumServes,
  chooseMigrationDonor,
} from "../../../zookeeper/observation/donor";
import { checkHandshakesSupported, checkSessionIdsFitExtendedTypes, checkTargetVersion } from "../check-move";
import { checkConsumersMoveAlone } from "../clients/check-consumers";
import { checkSecureSetting, checkWriterAddresses } from "../clients/consumer-connections";
import { collectDataWarnings } from "../data/data-warnings";
import { checkEpochRoom } from "../data/epoch-room";
import { checkTargetAllowsExists } from "../data/snapshot-checks";
import { scanLeaderSnapshot } from "../data/source-data";
import { checkTargetReplaceable } from "../data/target-data";
import { checkTargetRoots } from "../data/target-roots";
import type { ObservedMigration } from "../facts";
import { checkUserCommands } from "../hosts/check-commands";
import { checkMigrationPython } from "../hosts/check-python";
import { checkServiceCommands } from "../hosts/check-service";
import { checkConfigsKnown, checkServerProcessesVisible } from "../hosts/check-visible";
import { checkDataDirectories, checkServerIdsExist } from "../hosts/data-directories";
import { checkMembers } from "../members/check-members";
import { findCrossReferences } from "../members/cross-references";
import { checkLostMembers } from "../members/lost-members";
import { checkMachinesSeparate } from "../members/shared-machines";
import { checkTargetMembers } from "../members/stoppable";
import { checkAddresses } from "../network/check-addresses";
import { checkNamesAgree } from "../network/check-names";
import { checkAddressesStayPrivate } from "../network/check-private-address";
import { checkClientPorts } from "../network/client-ports";
import { checkFirewallsAdmitNobodyNew } from "../network/compare-firewalls";
import { checkNetworksStayPrivate } from "../network/compare-networks";
import { checkAnnouncedAddresses } from "../network/quorum-network";
import { probeTargetPorts } from "../network/target-ports";
import { concurrently, inBackground, runChecks, type Check } from "../run-checks";
import { compareSecurity } from "../settings/compare-security";
import { checkAddedAccessSettings, checkExistingTarget } from "../settings/existing-target";
import { checkMetricsHideNames } from "../settings/hidden-names";
import { checkLoweredLimits } from "../settings/needed-limits";
import { checkSourceOpened } from "../split-brain/closed-source";

export async function checkRequestedRoute(move: ObservedMigration): Promise<Problem[]> {
  const [problems] = await Promise.all([runRequestedRouteChecks(move), readLeaderFilesAhead(move)]);
  return problems;
}

/**
 * A preview will read the leader's snapshot and logs, which takes long. That begins now, while the first checks wait for the
 * hosts, and ends before the link is measured. The results are remembered, and a failure is left to the check that needs them.
 */
async function readLeaderFilesAhead(move: ObservedMigration): Promise<void> {
  if (!move.isPreview || !movesWholeEnsemble(move.route)) return;
  // A later preview may be urgent, and does not read the logs if it is refused.
  const isFirstMove = move.history.runs.length === 0;
  const readLogs = () => Promise.allSettled([checkTargetAllowsExists(move), collectDataWarnings(move)]);
  await Promise.allSettled([
    scanLeaderSnapshot(move),
    isFirstMove && runActivity("checking the source's logs", readLogs),
  ]);
}

async function runRequestedRouteChecks(move: ObservedMigration): Promise<Problem[]> {
  // The other checks would mistake the servers of a shared machine for each other, and give harmful advice.
  const shared = await checkMachinesSeparate(move.source, move.target);
  if (shared.length > 0) return shared;
  const byStrategy = {
    live: WHOLE_ENSEMBLE_CHECKS,
    snapshot: WHOLE_ENSEMBLE_CHECKS,
    tree: TREE_CHECKS,
    none: PARTIAL_CHECKS,
  };
  return runChecks([...EVERY_MOVE_CHECKS, ...byStrategy[move.route.strategy], ...PORT_CHECKS], move);
}

const EVERY_MOVE_CHECKS: readonly Check[] = [
  concurrently(
    ({ runtime, sourceFacts, target }) => findCrossReferences(runtime, sourceFacts, target),
    ({ sourceFacts }) => checkConfigsKnown(sourceFacts),
    checkSourceOpened,
    ({ source, sourceFacts }) => checkServerProcessesVisible(source, sourceFacts),
    ({ source, sourceFacts }) => checkMembers(source, sourceFacts),
    ({ source, sourceFacts }) => checkLostMembers(source, sourceFacts),
    ({ args, target, targetFacts }) => checkTargetMembers(target, targetFacts, args.target),
    checkFirewallsAdmitNobodyNew,
    checkNetworksStayPrivate,
  ),
  ({ source, target }) => checkNamesAgree([...source.servers, ...target.servers]),
  ({ source, sourceFacts }) => checkAddresses(source, sourceFacts),
  ({ target, targetFacts }) => checkAddresses(target, targetFacts),
  (move) => (replacesTargetData(move) ? checkTargetReplaceable(move, move.targetFacts) : []),
  ({ source, sourceFacts }) => checkClientPorts(source, sourceFacts),
  // A partial move copies znodes as a client does, and the target's owner has chosen its release.
  ({ args, route, sourceFacts }) =>
    movesWholeEnsemble(route) || isManaged(args.target) ? checkTargetVersion(args, sourceFacts) : [],
  ({ args, sourceFacts }) => checkHandshakesSupported(args, sourceFacts),
  ({ args, clients }) => checkSecureSetting(args.source, clients),
  ({ args, clients }) => checkWriterAddresses(args, clients),
  inBackground(({ runtime, args }) => checkUserCommands(runtime, args)),
];

/** For the strategies `live` and `snapshot`, which stop the source and copy its files. */
const WHOLE_ENSEMBLE_CHECKS: readonly Check[] = [
  ({ sourceFacts }) => chooseMigrationDonor(sourceFacts).problems,
  ({ source, sourceFacts }) => checkDataDirArguments(sourceFacts, source),
  ({ sourceFacts }) => checkLeaderHasSnapshot(sourceFacts),
  checkEpochRoom,
  ({ args, sourceFacts }) => checkSessionIdsFitExtendedTypes(args, sourceFacts),
  inBackground(({ source, sourceFacts }) => checkDataDirectories(source, sourceFacts)),
  concurrently(
    ({ source, sourceFacts }) => checkServerIdsExist(source, sourceFacts),
    compareSecurity,
    ({ settings }) => settings.problems,
    checkLoweredLimits,
    checkAddressesStayPrivate,
    checkAnnouncedAddresses,
    checkMigrationPython,
  ),
  inBackground(({ source, sourceFacts }) => checkServiceCommands(source, sourceFacts)),
  checkExistingTarget,
  checkMetricsHideNames,
];

/** For the strategies `tree` and `none`, which leave the source serving. */
const PARTIAL_CHECKS: readonly Check[] = [
  ({ args }) => checkConsumersMoveAlone(args),
  checkAddedAccessSettings,
  checkTargetRoots,
];

/** For the strategy `tree`, which reads the znodes as a client and so needs a source that serves. */
const TREE_CHECKS: readonly Check[] = [
  ({ sourceFacts }) => checkQuorumServes(sourceFacts),
  ...PARTIAL_CHECKS,
];

/** The target's ports must be reachable from the hosts that will use them. */
const PORT_CHECKS: readonly Check[] = [async (move) => (await probeTargetPorts(move)).problems];

/** Whether the move discards all that the target has. */
function replacesTargetData({ standby, route, stoppedTarget, target }: ObservedMigration): boolean {
  // A standby has already replaced the target's data, and the relay refuses any write there that is not its own.
  if (standby) return false;
  if (movesWholeEnsemble(route)) return true;
  // A partial move empties only the `outdated` servers, which a rollback has stopped with the data of an earlier
  // migration.
  return stoppedTarget?.outdated.length === target.servers.length;
}
