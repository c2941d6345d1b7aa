/**
 * The rollback of strategy `snapshot`, from whatever is left of the target.
 *
 * If nothing on the target can be read any more, the source can go on with its own files, as they were at the fence.
 * Everything written since is then lost. So the user must accept this, and we first say since when.
 */
import type { Problem } from "../../engine/errors";
import type { Run } from "../../engine/journal";
import type { EnsembleFacts } from "../../zookeeper/observe";
import type { Side } from "../../zookeeper/side";
import { sideOfManaged } from "../../zookeeper/side";
import { distribute } from "../../zookeeper/snapshot/distribute";
import type { MoveArgs } from "../../zookeeper/snapshot/move";
import type { OriginChoice } from "../../zookeeper/snapshot/observe";
import { chooseAnyhow, foreignClients } from "../../zookeeper/snapshot/observe";
import { planMove, planOwnFiles } from "../../zookeeper/snapshot/plan";
import { tail } from "../../zookeeper/snapshot/tail";
import { observeClients } from "../repoint/consumers";
import { checkForeign, checkQuorum } from "../preflight/check-move";
import { checkReplaced, lastCopied } from "../preflight/left-behind";
import type { Context } from "../context";
import type { MigrationArgs } from "../args";
import { withFlags, withLimitsThen } from "../sides";
import type { DataMove, Ensembles, Rollback } from "./strategy";

export async function observeSnapshotRollback(context: Context, ensembles: Ensembles): Promise<Rollback> {
  const { world, desired, history } = context;
  const target = sideOfManaged(desired.target);
  const forward = history.lastMoveTo("target");
  const source = {
    ...withLimitsThen(withFlags(desired.source, ensembles.source), ensembles.source, forward),
    membership: distribute.resultIn(forward)?.membershipBefore,
  };
  const { acceptDataLoss } = desired;
  const choice = await chooseAnyhow(world, target, { ...ensembles.target, acceptDataLoss });
  const hosts = {
    reachableOrigin: reachable(ensembles.target),
    reachableDestination: reachable(ensembles.source),
    runningDestination: ensembles.source.servers.flatMap(({ server, seen }) =>
      seen?.pid === undefined ? [] : [server],
    ),
  };
  const clients = await observeClients(world, desired, target);
  const foreign = foreignClients(ensembles.target, clients);
  return {
    problems: [
      ...formatWhatIsLost(choice, desired, forward),
      ...checkQuorum(source, hosts.reachableDestination),
      ...(await checkSourceClients(context, source, ensembles.source)),
      ...(await checkReplaced(context, "source")),
      ...checkForeign(desired, foreign, "target"),
    ],
    source,
    // Nobody can follow an ensemble that has no leader. And the relay needs every host, since any of them may come to lead.
    canFollow:
      choice.origin?.fromLeads === true &&
      hosts.reachableOrigin.length === target.servers.length &&
      hosts.reachableDestination.length === source.servers.length,
    plan(move) {
      const { origin } = choice;
      const wanted = moveDesiredOf({ ...move, clients });
      if (!origin) return planOwnFiles(wanted, hosts);
      const foldOn = { server: origin.from, side: target };
      const destinationUnchangedSince = acceptDataLoss ? undefined : lastCopied(history, "source");
      return planMove(wanted, { ...origin, ...hosts, foldOn, destinationUnchangedSince });
    },
  };
}

export function moveDesiredOf(move: DataMove): MoveArgs {
  const { route, origin, destination, desired, consumerFence, redirections, clients } = move;
  return {
    route,
    origin,
    destination,
    consumerFence: [...consumerFence.check, ...consumerFence.stop],
    redirections,
    acceptDataLoss: desired.acceptDataLoss,
    consumersAt: desired.acceptForeignClients ? [...(clients?.keys() ?? [])] : undefined,
  };
}

/** If the target has no usable files, only the source's own are left. Says what would be lost with them. */
function formatWhatIsLost(
  choice: OriginChoice,
  desired: MigrationArgs,
  forward: Run | undefined,
): readonly Problem[] {
  if (choice.origin) return choice.problems;
  if (desired.acceptDataLoss) return [];
  const lastZxid = tail.resultIn(forward)?.lastZxid;
  const then = lastZxid === undefined ? "the fence" : `zxid 0x${BigInt(lastZxid).toString(16)}`;
  return [
    ...choice.problems,
    {
      code: "rollback-without-complete-data",
      where: "target",
      found: "no server with a complete set of data files",
      expected: "one at least, to bring back what was written since the move",
      fix:
        `Bring back a host with an intact disk. Or set acceptDataLoss: true and active: source, and run pulumi up: the source ` +
        `then goes on with its own files, and every write acknowledged since the move (${then}, begun ${forward?.begun ?? "?"}) is lost.`,
    },
  ];
}

/**
 * The rollback stops the source, so its other clients are cut off. `acceptForeignClients` alone does not accept that: it
 * is needed for the clients of the target.
 */
async function checkSourceClients(
  { world, desired }: Context,
  source: Side,
  facts: EnsembleFacts,
): Promise<Problem[]> {
  if (desired.acceptForeignClients && desired.acceptDataLoss) return [];
  if (!facts.servers.some(({ seen }) => seen?.answer.kind === "serving")) return [];
  const foreign = foreignClients(facts, await observeClients(world, desired, source));
  return checkForeign({ acceptForeignClients: false, fence: "stopSource" }, foreign).map((problem) => ({
    ...problem,
    fix:
      "Find out whose it is, and end it for the time of the rollback. To cut it off, and to give up whatever it has " +
      "written since the move, set both acceptForeignClients: true and acceptDataLoss: true, and run pulumi up.",
  }));
}

function reachable(facts: EnsembleFacts) {
  return facts.servers.filter((one) => one.seen !== undefined).map((one) => one.server);
}
