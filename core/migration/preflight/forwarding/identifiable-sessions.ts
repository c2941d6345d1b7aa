/**
 * Checks that a migration with forwarding can tell the sessions to keep from the sessions to end.
 *
 * The cutover keeps the sessions of forwarded clients. But some consumers are stopped for the move and come back with
 * new sessions. Their old sessions must be ended, or they would wait for their own ephemeral znodes. Some drivers can
 * list their consumer's sessions. For any other consumer, only the source's servers can, through the four-letter word
 * `cons`, which ZooKeeper 3.5 and later deny by default.
 */
import { getConsumerDriver, type Consumer } from "../../../consumers/drivers";
import type { Problem } from "../../../engine/errors";
import type { Route } from "../../../engine/route";
import { listSessions } from "../../../zookeeper/steps/cutover/connected-sessions";
import { buildConsumerMove, isForwardedDuringMove } from "../../declared-consumers";
import type { MigrationArgs } from "../../inputs/args";
import type { ObservedMigration } from "../facts";

export async function checkSessionsIdentifiable({ args, source }: ObservedMigration): Promise<Problem[]> {
  const needsCons = args.consumers.some((consumer) => needsConsToFindSessions(args, consumer));
  if (!needsCons) return [];
  // This sends `cons` to every server.
  const { silent: serversWithoutCons } = await listSessions(source);
  return serversWithoutCons.length > 0 ? [CONS_REQUIRED_PROBLEM] : [];
}

/** The route that the migration will have if this check and the other checks of the forwarding pass. */
const LIVE_FORWARDED_ROUTE: Route = { to: "target", strategy: "live", forwards: true };

function needsConsToFindSessions(args: MigrationArgs, consumer: Consumer): boolean {
  const canDriverListSessions = getConsumerDriver(consumer).listSessions !== undefined;
  if (canDriverListSessions) return false;
  const keepsRunning = isForwardedDuringMove(buildConsumerMove(args, { consumer }, LIVE_FORWARDED_ROUTE));
  return !keepsRunning;
}

const CONS_REQUIRED_PROBLEM: Problem = {
  code: "forwarding-needs-cons",
  where: "source",
  message:
    "a server does not answer cons. Forwarding needs that command to tell the sessions of restarted consumers " +
    "from those that are kept.",
  fix: "Add cons to 4lw.commands.whitelist of the old servers.",
};
