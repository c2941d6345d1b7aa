/** Checks that the ensemble which a move has abandoned does not accept clients again, which would be a split brain. */
import { otherSide } from "../../engine/advice";
import { ifReachable, type Problem } from "../../engine/errors";
import { isPastReturn } from "../../engine/execute";
import type { ActiveSide } from "../../engine/operation";
import { observeServer } from "../../zookeeper/observation/client-access";
import type { ServerStatus } from "../../zookeeper/server/ensemble";
import { isPortClosed } from "../../zookeeper/server/port-rule";
import { askEverywhere } from "../../zookeeper/server/stopped";
import { stopAgainByHand, formatSupervisors } from "../../zookeeper/steps/fence/stayed-fenced";
import { highestZxid, isLed } from "../../zookeeper/protocol/srvr";
import type { Context } from "../state/context";
import { isUndoneButForFolders } from "../state/history";
import { askedRoute } from "../state/route";
import { formatWrites, lastCopied, writesSinceLeft } from "./left-behind";

/** @returns the side that must not accept clients, or undefined if both may, as they do when only a subtree is moved */
export function findAbandonedSide({ args, history }: Context): ActiveSide | undefined {
  // The operator may have restarted the source for other clients, and declared that in the arguments.
  if (history.finalized || askedRoute(args, "target").fromKeepsServing) return undefined;
  const { pendingMove, active, lastMoveTo } = history;
  if (pendingMove && isUndoneButForFolders(pendingMove))
    return pendingMove.plan.route?.toServesOthers ? undefined : pendingMove.plan.operation.to;
  if (pendingMove && !isPastReturn(pendingMove)) return undefined;
  const route = (pendingMove ?? lastMoveTo(active))?.plan.route;
  return route && !route.fromKeepsServing ? otherSide(route.to) : undefined;
}

/** For a preview: refuses a source that accepts clients again although the target has taken over. */
export async function checkSourceStopped(context: Context): Promise<Problem[]> {
  if (findAbandonedSide(context) !== "source") return [];
  const servers = await Promise.all(context.runtime.ensemble("source").servers.map(observeServer));
  return checkAbandonedSide(context, "source", servers);
}

/** @param servers the status of every server of that side */
export async function checkAbandonedSide(
  context: Context,
  side: ActiveSide,
  servers: readonly ServerStatus[],
): Promise<Problem[]> {
  const verdicts = await Promise.all(servers.map((server) => acceptsClients(context, server)));
  const where = servers.flatMap(({ name }, index) => (verdicts[index] ? [name] : [])).join(", ");
  if (where === "" || (side === "target" && isReinstalled(context, servers))) return [];
  const { runtime, history } = context;
  const ensemble = runtime.ensemble(side);
  const stopIt = `${await formatSupervisors(ensemble)}${stopAgainByHand(ensemble)}`;
  if (side === "target") {
    return [
      {
        code: "target-serves-again",
        where,
        found: "the new ensemble serving a stale copy of the data",
        expected: "it stopped, since the source is active",
        fix: `${stopIt} What clients have written there is not on the source. It stays in the files on those hosts.`,
      },
    ];
  }
  const writes = history.pendingMove ? undefined : await writesSinceLeft(context, "source");
  const written = writes?.state === "absent" ? "No client has written there yet." : WRITES_STAY;
  return [
    {
      code: "source-serves-again",
      where,
      found: `the old ensemble serving again${writes?.state === "known" ? `, and ${formatWrites(writes, "source")}` : ""}`,
      expected: history.standby
        ? "a firewall rule that keeps clients out while it replicates"
        : "it stopped since the fence",
      fix: `${stopIt} ${written}${history.undoable ? ` ${UNDO_KEEPS_ALL}` : ""}`,
    },
  ];
}

/** A host that only the operator cannot reach may still serve clients, so it is probed from the other hosts. */
async function acceptsClients({ runtime }: Context, status: ServerStatus): Promise<boolean> {
  const { endpoint } = status.server;
  if (!status.answer) return (await askEverywhere(runtime, endpoint)).some(({ zxid }) => zxid !== undefined);
  return isLed(status) && (await ifReachable(isPortClosed(endpoint))) !== true;
}

/** A target that was installed again after a rollback, and runs empty, does not hold the migrated data. */
function isReinstalled({ history }: Context, servers: readonly ServerStatus[]): boolean {
  const [zxid, copied] = [highestZxid(servers), lastCopied(history, "target")];
  return zxid !== undefined && copied !== undefined && zxid < BigInt(copied.zxid);
}

const WRITES_STAY =
  "What clients have written there is not on the target. It stays in the files on those hosts.";
const UNDO_KEEPS_ALL =
  "Or, as long as nobody has used the target, set active: source and run pulumi up: the source then goes on with all of it.";
