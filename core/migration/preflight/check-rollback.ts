/** The checks that only a rollback needs. `migration-checks.ts` lists when each of them runs. */
import type { Problem } from "../../engine/errors";
import { advise, OR, setting, UP } from "../../engine/remedy";
import { checkMajorityHasData } from "../../zookeeper/server/member-data";
import { checkNoUnfencedQuorum } from "../../zookeeper/steps/fence/unfenced-quorum";
import { tail } from "../../zookeeper/steps/tail/tail";
import { findLastCopiedZxid } from "./abandoned-writes";
import { checkDisconnectedClients, classifyClients } from "./clients";
import type { ObservedRollback } from "./facts";

/**
 * Returns the donor's problems. If the target has no usable files, also reports what restarting on the source's own
 * files would lose.
 */
export function checkDataLoss({ donor, args, history }: ObservedRollback): readonly Problem[] {
  if (donor.chosen) return donor.problems;
  if (args.acceptDataLoss) return [];
  const migration = history.findLastMoveTo("target");
  const lastZxid = tail.findResult(migration)?.lastZxid;
  const then = lastZxid === undefined ? "the fence" : `zxid 0x${BigInt(lastZxid).toString(16)}`;
  return [
    ...donor.problems,
    {
      code: "rollback-without-complete-data",
      where: "target",
      found: "no server with a complete set of data files",
      expected: "one at least, to bring back what was written since the move",
      ...advise`Bring back a host with an intact disk. ${OR}Or set ${setting("acceptDataLoss", true)} and
        ${setting("active", "source")}, and run ${UP}: the source then continues with its own files. Every write
        acknowledged since the move (${then}, begun ${migration?.begun ?? "?"}) is lost, unless a standby or an
        unfinished rollback has already copied it.`,
    },
  ];
}

/** Refuses to open the source beside a target that still runs on hosts which SSH does not reach. */
export function checkTargetCanBeFenced({ runtime, source, ensembles }: ObservedRollback): Promise<Problem[]> {
  const reachable = ensembles.target.servers.flatMap(({ server, seen }) => (seen ? server.name : []));
  return checkNoUnfencedQuorum(
    { from: runtime.ensemble("target"), to: source.withHosts(runtime) },
    reachable,
  );
}

/** Without a donor, the source restarts on its own files, which a majority must still have. */
export function checkSourceCanRestart({ donor, source, members, history }: ObservedRollback): Problem[] {
  if (donor.chosen) return [];
  const fenceZxid = findLastCopiedZxid(history, "source")?.zxid;
  return checkMajorityHasData(source, members, fenceZxid === undefined ? undefined : BigInt(fenceZxid));
}

/**
 * Refuses a rollback that would disconnect the source's other clients. Overriding this takes `acceptDataLoss` as well
 * as `acceptForeignClients`, because the latter may have been set only for the target's clients.
 */
export async function checkSourceClients(context: ObservedRollback): Promise<Problem[]> {
  const { args, source } = context;
  const facts = context.ensembles.source;
  if (args.acceptForeignClients && args.acceptDataLoss) return [];
  if (!facts.servers.some(({ seen }) => seen?.answer.kind === "serving")) return [];
  const { foreign, unnamed } = await classifyClients(context, source.withHosts(context.runtime), facts);
  return checkDisconnectedClients({ foreign, unnamed }, { side: "source", isRollback: true }).map(
    (problem) => ({
      ...problem,
      ...advise`Find out whose it is, and end it for the time of the rollback. ${OR}To cut it off, and to give up whatever
        it has written since the move, set both ${setting("acceptForeignClients", true)} and
        ${setting("acceptDataLoss", true)}, and run ${UP}.`,
    }),
  );
}

/** Adds the advice to rebuild the metadata from Pegasus's replica servers, whose data is newer than the source's. */
export function addRecoveryAdvice(problem: Problem): Problem {
  const recovery =
    "If it is lost for good, set strategy { kind: none }, method recover and active: source. That rebuilds the " +
    "metadata on the source from the replica servers.";
  return { ...problem, fix: `${problem.fix} ${recovery}` };
}
