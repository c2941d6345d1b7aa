/**
 * The third pass of a migration's checks (`../migration-checks.ts`): what the old hosts need in order to forward their
 * client port after a live move. With `forwardClientPort: auto`, a problem makes the move do without forwarding. It
 * refuses the move if the user demands forwarding, or if the preview has promised it.
 */
import type { Problem } from "../../../engine/errors";
import { runTrial } from "../../../engine/observation";
import { testPortForwarding } from "../../../zookeeper/steps/forwarding/try-forwarding";
import { checkSourceHasNoIpAcls } from "../data/snapshot-checks";
import type { ObservedMigration } from "../facts";
import {
  checkClientNamesNotVerified,
  checkPortsForwarded,
  checkTopologyAllowsForwarding,
} from "../forwarding/check-forwarding";
import { checkTargetConnectionLimit } from "../forwarding/connection-limits";
import { checkForwardedIdentities } from "../forwarding/forwarded-identities";
import { checkSessionsIdentifiable } from "../forwarding/identifiable-sessions";
import { checkUnitsDoNotFilter } from "../forwarding/unit-address-filter";
import { checkReservedAddress } from "../network/check-reserved-address";
import { runChecks, type Check } from "../run-checks";
import { canRollBackLive } from "./live-support";

/** Returns the settings that keep the old hosts from forwarding. */
export function checkMigrationForwarding(move: ObservedMigration): Promise<Problem[]> {
  return runChecks(FORWARDING_CHECKS, move);
}

/** Lets the old hosts forward a spare port. Requires that {@link checkMigrationForwarding} has passed. */
export function tryMigrationForwarding(move: ObservedMigration): Promise<Problem[]> {
  return runTrial(() => testPortForwarding({ from: move.source, to: move.target }, move.clients.listed));
}

/** `clients.listed` are the connections that the source's hosts show among their sockets. */
const FORWARDING_CHECKS: readonly Check[] = [
  checkSourceHasNoIpAcls,
  ({ sourceFacts }) => checkTopologyAllowsForwarding(sourceFacts),
  ({ source, sourceFacts }) => checkUnitsDoNotFilter(source, sourceFacts),
  ({ source, target, clients }) => checkPortsForwarded({ from: source, to: target }, clients.listed),
  ({ args, clients }) => checkTargetConnectionLimit(clients.listed, args.target),
  ({ args }) => checkClientNamesNotVerified(args.target),
  checkSessionsIdentifiable,
  checkForwardedIdentities,
  checkSourceAtReservedAddress,
];

/**
 * Once the old hosts forward, this tool can reach their own servers only at the reserved address, which is not
 * forwarded.
 */
async function checkSourceAtReservedAddress({ args, source }: ObservedMigration): Promise<Problem[]> {
  // A live rollback needs that address too, so `live-support.ts` tests it if such a rollback is possible.
  if (canRollBackLive(source)) return [];
  return checkReservedAddress(source, args.target);
}
