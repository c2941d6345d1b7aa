/** Compares what the arguments claim about both ensembles with what their servers show. */
import type { Problem } from "../../engine/errors";
import { checkMembers } from "../../zookeeper/check-members";
import { checkConfigsKnown, checkVisible } from "../../zookeeper/check-visible";
import { parseFileName } from "../../zookeeper/files/file-name";
import type { EnsembleFacts } from "../../zookeeper/observe";
import { checkNoClients, checkNoZnodes } from "../../zookeeper/snapshot/check-unused";
import { distribute } from "../../zookeeper/snapshot/distribute";
import type { Context } from "../context";
import type { History } from "../history";
import { askedRoute } from "../route";
import type { Ensembles } from "./facts";
import { checkReplaced } from "./left-behind";
import { movesAll } from "../../engine/route";
import { checkAddresses } from "../../zookeeper/check-addresses";
import { sortClients } from "./clients";
import { checkDataDirectories } from "./data-directories";

export async function checkBeforeMove(context: Context, ensembles: Ensembles): Promise<Problem[]> {
  const { runtime, args, history } = context;
  const source = runtime.ensemble("source");
  const target = runtime.ensemble("target");
  const route = askedRoute(args, "target");
  const replaces = movesAll(route);
  const ofDirectories =
    replaces || !route.fromKeepsServing ? await checkDataDirectories(source, ensembles.source) : [];
  const isOurs = holdsOurCopy(history, ensembles.target);
  const problems = await Promise.all([
    checkVisible(source, ensembles.source),
    checkMembers(source, ensembles.source),
    checkStoppable(context, ensembles, "target"),
    checkAddresses(source, ensembles.source),
    checkAddresses(target, ensembles.target),
    replaces
      ? sortClients(context, target, ensembles.target).then(({ named, foreign }) =>
          checkNoClients(isOurs ? foreign : named),
        )
      : [],
    replaces && !isOurs ? checkNoZnodes(target, ensembles.target) : [],
    replaces && isOurs ? checkReplaced(context, "target") : [],
  ]);
  return [...checkConfigsKnown(ensembles.source), ...ofDirectories, ...problems.flat()];
}

/** A whole rollback must work on broken ensembles. So it is only refused for a server that it would leave running. */
export async function checkBeforeRollback(context: Context, ensembles: Ensembles): Promise<Problem[]> {
  const sides = ["source", "target"] as const;
  return (await Promise.all(sides.map((side) => checkStoppable(context, ensembles, side)))).flat();
}

async function checkStoppable(
  { runtime }: Context,
  ensembles: Ensembles,
  side: keyof Ensembles,
): Promise<Problem[]> {
  const ensemble = runtime.ensemble(side);
  const problems = await Promise.all([
    checkVisible(ensemble, ensembles[side]),
    checkMembers(ensemble, ensembles[side], { onlyUndeclared: true }),
  ]);
  return problems.flat();
}

/**
 * Whether the target's files may be those of an earlier move. Then only writes since that move are somebody else's. A move
 * that was undone has restored what was there, and a target that was installed anew has only lower zxids.
 */
function holdsOurCopy({ pendingMove, lastMoveTo }: History, { servers }: EnsembleFacts): boolean {
  if (pendingMove) return true;
  const copied = distribute.resultIn(lastMoveTo("target"))?.zxid;
  const snapshots = servers.flatMap(({ seen }) => seen?.snapshots ?? []);
  return (
    copied !== undefined && snapshots.some(({ name }) => (parseFileName(name)?.zxid ?? -1n) >= BigInt(copied))
  );
}
