/** Checks in every preview after a move that nobody has enabled the old ensemble again. */
import { ifReachable, type Problem } from "../../engine/errors";
import { isPastReturn } from "../../engine/execute";
import { isLed } from "../../zookeeper/status";
import type { ServerStatus } from "../../zookeeper/ensemble";
import { isPortClosed } from "../../zookeeper/live/port-rule";
import { stopAgainByHand } from "../../zookeeper/snapshot/stayed-fenced";
import { formatSupervisors } from "../../zookeeper/supervisor";
import type { Context } from "../context";
import { askedRoute, routeOfRun } from "../route";
import { formatWrites, writesSinceLeft } from "./left-behind";

/** Refuses a source that lets clients in again, although the target has taken over. */
export async function checkSourceStopped(context: Context): Promise<Problem[]> {
  const { runtime, args, history } = context;
  const { pendingMove, standby } = history;
  const move = pendingMove ?? (history.active === "target" ? history.lastMoveTo("target") : undefined);
  const hasTakenOver = move?.plan.operation.to === "target" && (!pendingMove || isPastReturn(pendingMove));
  // The user may have started it again for others, and said so in the arguments.
  const mayServe = routeOfRun(move)?.fromKeepsServing || askedRoute(args, "target").fromKeepsServing;
  if (!hasTakenOver || mayServe || history.finalized) return [];
  const source = runtime.ensemble("source");
  const isOpen = async ({ server }: ServerStatus) =>
    !standby || (await ifReachable(isPortClosed(server.endpoint))) === false;
  const serving = (await source.status()).filter(isLed);
  const open = (await Promise.all(serving.map(async (one) => ((await isOpen(one)) ? one.name : [])))).flat();
  if (open.length === 0) return [];
  const changes = pendingMove ? undefined : await writesSinceLeft(context, "source");
  const written = changes?.length === 0 ? "No client has written there yet." : WRITES_STAY;
  const stopIt = `${await formatSupervisors(source)}${stopAgainByHand(source)}`;
  return [
    {
      code: "source-serves-again",
      where: open.join(", "),
      found: `the old ensemble serving again${changes?.length ? `, and ${formatWrites(changes, "source")}` : ""}`,
      expected: standby
        ? "a firewall rule that keeps clients out while it follows"
        : "it stopped since the fence",
      fix: `${stopIt} ${written}${history.undoable ? ` ${UNDO_KEEPS_ALL}` : ""}`,
    },
  ];
}

const WRITES_STAY =
  "What clients have written there is not on the target. It stays in the files on those hosts.";
const UNDO_KEEPS_ALL =
  "Or, as long as nobody has used the target, set active: source and run pulumi up: the source then goes on with all of it.";
