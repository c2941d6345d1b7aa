/**
 * The way back of strategy `snapshot`, from whatever is left of the target.
 *
 * If nothing on the target can be read any more, the source can go on with its own files, as they were at the fence.
 * Everything written since is then lost. So the user must accept this, and we first say since when.
 */
import type { Complaint } from "../../../engine/errors";
import type { Run } from "../../../engine/journal";
import type { EnsembleFacts } from "../../../zookeeper/observe";
import type { Side } from "../../../zookeeper/side";
import { sayServers, sideOfManaged } from "../../../zookeeper/side";
import { handOver } from "../../../zookeeper/snapshot/hand-over";
import type { MoveDesired } from "../../../zookeeper/snapshot/move";
import type { OriginChoice } from "../../../zookeeper/snapshot/observe";
import { chooseAnyhow, foreignClients } from "../../../zookeeper/snapshot/observe";
import { planMove, planOwnFiles } from "../../../zookeeper/snapshot/plan";
import { tail } from "../../../zookeeper/snapshot/tail";
import { changesSince } from "../../../zookeeper/snapshot/untouched";
import { observeClients } from "../../consumers/consumers";
import { complainForeign, complainQuorum } from "../checks/complain-move";
import type { Context } from "../context";
import type { MigrationDesired } from "../desired";
import { withFlags, withLimitsThen } from "../sides";
import type { DataMove, Ensembles, WayBack } from "./strategy";

export async function observeSnapshotBack(
  context: Context,
  ensembles: Ensembles,
  follows: boolean,
): Promise<WayBack> {
  const { world, desired, history } = context;
  const target = sideOfManaged(desired.target);
  const forward = history.lastMoveTo("target");
  const source = {
    ...withLimitsThen(withFlags(desired.source, ensembles.source), ensembles.source, forward),
    membership: handOver.resultIn(forward)?.membershipBefore,
  };
  const { acceptDataLoss } = desired;
  const choice = await chooseAnyhow(world, target, { ...ensembles.target, acceptDataLoss });
  const hosts = {
    reachableOrigin: reachable(ensembles.target),
    reachableDestination: reachable(ensembles.source),
  };
  const clients = await observeClients(world, desired, target);
  const foreign = foreignClients(ensembles.target, clients);
  return {
    complaints: [
      ...sayWhatIsLost(choice, desired, forward),
      ...complainQuorum(source, hosts.reachableDestination),
      ...(await complainMovedOn(context, source, ensembles.source)),
      ...complainForeign(desired, foreign, "target"),
    ],
    source,
    plan(move) {
      const { origin } = choice;
      if (!origin) return planOwnFiles(moveDesiredOf(move, follows), hosts);
      const foldOn = { server: origin.from, side: target };
      return planMove(moveDesiredOf({ ...move, clients }, follows), {
        ...origin,
        ...hosts,
        foldOn,
      });
    },
  };
}

/** On the way back, the ensemble that is left serves nobody else, so it is always stopped. */
export function moveDesiredOf(move: DataMove, follows: boolean): MoveDesired {
  const { operation, origin, destination, desired, consumerFence, consumersGoOver, clients } = move;
  return {
    operation,
    origin,
    destination,
    fence: operation.to === "source" ? "stopSource" : desired.fence,
    consumerFence: [...consumerFence.check, ...consumerFence.stop],
    consumersGoOver,
    acceptDataLoss: desired.acceptDataLoss,
    follows,
    consumersAt: desired.acceptForeignClients ? [...(clients?.keys() ?? [])] : undefined,
  };
}

/** If the target has no usable files, only the source's own are left. Says what would be lost with them. */
function sayWhatIsLost(
  choice: OriginChoice,
  desired: MigrationDesired,
  forward: Run | undefined,
): readonly Complaint[] {
  if (choice.origin) return choice.complaints;
  if (desired.acceptDataLoss) return [];
  const lastZxid = tail.resultIn(forward)?.lastZxid;
  const then = lastZxid === undefined ? "the fence" : `zxid 0x${BigInt(lastZxid).toString(16)}`;
  return [
    ...choice.complaints,
    {
      where: "target",
      found: "no server with a complete set of data files",
      expected: "one at least, to bring back what was written since the move",
      next:
        `Bring back a host with an intact disk. Or set acceptDataLoss: true and active: source, and run pulumi up: the source ` +
        `then goes on with its own files, and every write acknowledged since the move (${then}, begun ${forward?.begun ?? "?"}) is lost.`,
    },
  ];
}

/**
 * With the fence `consumersOnly`, the source kept serving others. The way back would overwrite what they wrote there
 * since.
 */
async function complainMovedOn(
  { world, desired, history }: Context,
  source: Side,
  facts: EnsembleFacts,
): Promise<Complaint[]> {
  if (!facts.servers.some(({ seen }) => seen?.answer.kind === "serving")) return [];
  const foreign = foreignClients(facts, await observeClients(world, desired, source));
  const complaints = complainForeign({ ...desired, fence: "stopSource" }, foreign);
  if (desired.acceptDataLoss) return complaints;
  const forward = history.lastMoveTo("target");
  const changes = forward && (await changesSince(world, forward, source));
  if (changes?.length === 0) return complaints;
  return [
    ...complaints,
    {
      where: sayServers(source),
      found: changes
        ? `${changes.join(", ")} in the source's logs since the fence: it went on serving others`
        : "a source that serves, and nothing that tells whether it was written to since the fence",
      expected: "a source as it was left at the fence: the way back lays the target's data over it",
      next:
        "Move those clients' data away first. Or set acceptDataLoss: true, and run pulumi up: what they wrote is then lost to " +
        "them, and stays in version-2.aside-… on the source's hosts.",
    },
  ];
}

function reachable(facts: EnsembleFacts) {
  return facts.servers.filter((one) => one.seen !== undefined).map((one) => one.server);
}
