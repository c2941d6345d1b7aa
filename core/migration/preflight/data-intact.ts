/**
 * Checks that an ensemble still serves the data that it has acknowledged. The final verification and `status` report
 * these problems, and `operations/checks.ts` refuses to copy that ensemble or to give up the other one while they exist.
 */
import { defineProblem, MigrationError, type Problem } from "../../engine/errors";
import { advise, OR, setting, UP, UP_WITH_REFRESH } from "../../engine/remedy";
import { isPastPointOfNoReturn } from "../../engine/execute";
import type { Run } from "../../engine/journal";
import type { ActiveSide } from "../../engine/operation";
import type { Route } from "../../engine/route";
import { formatZxid } from "../../zookeeper/protocol/files/file-name";
import { findHighestZxid, hasLeader } from "../../zookeeper/protocol/srvr";
import { listServerFiles, listVersionDirs } from "../../zookeeper/server/data/data-directory";
import { formatServers, type Ensemble, type ServerStatus } from "../../zookeeper/server/ensemble";
import { servesOtherTree, type DataBaseline } from "../../zookeeper/server/lineage";
import {
  checkNoMemberAheadOfLeader,
  toMemberData,
  type MemberData,
} from "../../zookeeper/server/member-data";
import { stageOlderData } from "../../zookeeper/steps/older-data/steps";
import { seed } from "../../zookeeper/steps/seed/seed";
import { tail } from "../../zookeeper/steps/tail/tail";
import { dataGuard, findFenceZxid } from "../../zookeeper/steps/undo/data-guard";
import { createDigestCredentialsReader } from "../../zookeeper/steps/tree/tree-args";
import { verifyCopy } from "../../zookeeper/steps/tree/verify-copy";
import { createNamespace } from "../../zookeeper/tree/namespace";
import { listReplacedRoots } from "../../zookeeper/tree/root-stamps";
import type { MigrationContext } from "../state/context";
import type { History } from "../state/history";

/**
 * Reads what the side is known to have held: from the latest committed move to it or the latest recorded baseline, and
 * from any undone move that has fenced it since.
 */
export function findDataBaseline({ runs }: History, side: ActiveSide): DataBaseline {
  let fenceZxid: bigint | undefined;
  for (const run of runs.toReversed()) {
    const { operation } = run.plan;
    if (operation.kind === "maintenance" && operation.baseline?.side === side)
      return { zxid: fenceZxid ?? BigInt(operation.baseline.zxid) };
    if (operation.kind !== "move") continue;
    if (operation.to !== side) {
      if (hasAcceptedLoss(run)) break;
      fenceZxid ??= findFenceZxid(run);
    } else if (run.outcome === "done" || isPastPointOfNoReturn(run)) {
      const copied = readCopiedBaseline(run);
      return { zxid: fenceZxid ?? copied.zxid, seed: copied.seed };
    }
  }
  return { zxid: fenceZxid };
}

/** Returns what a move has given to its destination. */
export function readCopiedBaseline(move: Run): DataBaseline {
  const [copied, seeded] = [tail.findResult(move) ?? stageOlderData.findResult(move), seed.findResult(move)];
  return {
    zxid: copied && BigInt(copied.zxid),
    seed: seeded && { zxid: BigInt(seeded.lastZxid), znodes: seeded.znodes },
  };
}

/** Reports nothing if no server serves. A rollback then judges the files when it chooses its donor. */
export async function checkDataIntact(
  ensemble: Ensemble,
  statuses: readonly ServerStatus[],
  baseline: DataBaseline,
): Promise<Problem[]> {
  const serving = statuses.filter(hasLeader);
  const zxid = findHighestZxid(serving);
  if (zxid === undefined) return [];
  if (zxid < (baseline.zxid ?? 0n)) {
    const found = `at zxid ${formatZxid(zxid)}, although it had acknowledged ${formatZxid(baseline.zxid ?? 0n)}`;
    return [writesMissingProblem(ensemble, serving, found)];
  }
  if (!baseline.seed && serving.length === statuses.length) return [];
  const voters = await Promise.all(statuses.filter(({ server }) => !server.observer).map(observeFiles));
  if (servesOtherTree(voters, ensemble.quorum, baseline))
    return [writesMissingProblem(ensemble, serving, "a tree that began empty after the move")];
  const members = voters.flatMap((voter) => (voter ? toMemberData(voter.name, voter) : []));
  return checkNoSurvivorAhead(ensemble, members);
}

/**
 * A rollback by `tree` deletes what the target lacks, so the target must still have the subtrees that were copied to it.
 * @param silent the servers that do not serve
 */
export async function checkTreeRootsNotReplaced(
  { runtime, args, history }: MigrationContext,
  { roots = [] }: Route,
  silent: ReadonlySet<string>,
): Promise<Problem[]> {
  const { stamps = [] } = verifyCopy.findResult(history.findLastMoveTo("target")) ?? {};
  const copied = stamps.filter(({ path }) => roots.includes(path));
  if (copied.length === 0 || args.acceptDataLoss) return [];
  const servers = runtime.ensemble("target").servers.filter(({ name }) => !silent.has(name));
  const target = createNamespace({ name: "target", servers, digest: createDigestCredentialsReader(runtime) });
  const replaced = await listReplacedRoots(target, copied);
  return replaced.length > 0 ? [rootsReplacedProblem(replaced)] : [];
}

/** @returns undefined if the host is unreachable or broken */
async function observeFiles({ name, server, answer }: ServerStatus) {
  if (!answer) return undefined;
  try {
    // The files of a disabled server are left from an earlier move.
    if (!hasLeader({ answer }) && (await server.isDisabled())) return undefined;
    const files = await listServerFiles(server.host, server.ensemble);
    return { name, answer, ...files, nodeCount: answer.kind === "serving" ? answer.nodeCount : undefined };
  } catch (error) {
    if (error instanceof MigrationError) return undefined;
    throw error;
  }
}

/** A member that was joining may have files newer than the leader's earlier answer, so the leader is asked again. */
async function checkNoSurvivorAhead(ensemble: Ensemble, members: readonly MemberData[]): Promise<Problem[]> {
  if (checkNoMemberAheadOfLeader(ensemble, members).length === 0) return [];
  const latest = findHighestZxid(await ensemble.status({ quick: true }));
  return checkNoMemberAheadOfLeader(
    ensemble,
    members.map((member) =>
      member.servingZxid === undefined ? member : { ...member, servingZxid: latest ?? member.servingZxid },
    ),
  );
}

function hasAcceptedLoss({ entries }: Run): boolean {
  return entries.some(
    (entry) => entry.event === "undone" && entry.step === dataGuard.id && entry.lossAccepted,
  );
}

const writesMissingProblem = defineProblem(
  "acknowledged-writes-missing",
  (ensemble: Ensemble, serving: readonly ServerStatus[], found: string) => ({
    where: formatServers({ servers: serving }),
    found: `the ${ensemble.side} serving ${found}`,
    expected: "every acknowledged write",
    ...advise`These servers have lost data. Stop ZooKeeper on them, rename ${listVersionDirs(ensemble).join(" and ")}
      there, and restore their files if you can. Then run ${UP_WITH_REFRESH}, which says what the surviving copies hold.
      ${OR}To give up those copies instead, set ${setting("active", ensemble.side)} and ${setting("acceptDataLoss", true)},
      and run ${UP} without finalizing. ${OR}In a stack without source, set
      ${setting("target.acceptEmptyMajority", true)} for one ${UP}.`,
  }),
);

const rootsReplacedProblem = defineProblem("tree-root-replaced", (paths: readonly string[]) => ({
  where: `target: ${paths.join(", ")}`,
  found:
    "a subtree that is missing or was created again since the migration, as after a loss of the target's data",
  expected:
    "the subtree that the migration has copied, because a rollback deletes the source's znodes that it lacks",
  ...advise`Restore the target's files if you can. ${OR}If this tree is the right one, set ${setting("acceptDataLoss", true)}
    and run ${UP}. The source's znodes then stay only in a dump beside the journal.`,
}));
