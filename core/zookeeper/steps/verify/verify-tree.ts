/**
 * The step that verifies that the started destination holds the copied data, before any consumer is repointed.
 * `replica-tree.ts` and `snapshot-copy-tree.ts` compare the trees.
 * This file decides what is expected, and what else is tested, in three cases:
 *
 * - In a live move, the servers must hold exactly the seed's tree. No test write is made, because only the relay may write.
 * - In a move by snapshot, they must hold the tree that was computed from the seed and the tail. A test write on one
 *   server must then be seen on all others, and each of them must agree with the leader's digest.
 * - An interrupted move may be finished only in order to be rolled back. If some servers do not serve then, only the
 *   others are verified, so that a broken server does not block the rollback.
 */
import { z } from "zod";
import { gatherInOrder } from "../../../engine/errors";
import type { Step } from "../../../engine/step";
import { hasReleaseTrait } from "../../config/releases";
import { hasLeader } from "../../protocol/srvr";
import { flushSnapshots } from "../../server/data/flush-snapshots";
import { requireDigestsAgree } from "../../server/digest-agreement";
import type { Ensemble, Server } from "../../server/ensemble";
import { probeHandshakes, probeWrite } from "../../server/probe";
import {
  createAlwaysApplyObserver,
  defineEnsembleStep,
  type StepContextFor,
} from "../definition/define-step";
import { isLiveMove, type MoveArgs, type MoveFacts } from "../definition/move";
import { namesParam } from "../definition/params";
import { seed } from "../seed/seed";
import {
  computeExpectedTreeDefinition,
  expectedTreeSchema,
  type ExpectedTree,
} from "./compute-expected-tree";
import { requireReplicaTree } from "./replica-tree";
import { requireLoadedTrees, type TreeCheck } from "./require-tree";
import { requireSnapshotCopyTree } from "./snapshot-copy-tree";

const params = z.object({
  servers: namesParam,
  /** Whether this is a live move. */
  isReplicating: z.boolean(),
});

type Context = StepContextFor<typeof params, { readonly ensemble: Ensemble }>;

export function verifyTreeStep(move: MoveArgs, { reachableTo: servers }: MoveFacts): Step {
  return verifyTree.step(
    { ensemble: move.to },
    { host: servers[0], params: { servers, isReplicating: isLiveMove(move) } },
  );
}

export const verifyTree = defineEnsembleStep({
  kind: "zk.verifyTree",
  id: "verify tree",
  role: "verify",
  preview: { name: "verifying the copied data", runs: "never" },
  params,
  /** The values that were compared, for the report. */
  result: expectedTreeSchema.extend({
    servers: namesParam,
    /** Servers whose whole tree was compared. */
    trees: namesParam,
    /** The outcome of the test write, in words. */
    probe: z.string(),
  }),
  describe: (step) => ({
    action: `verify: znodes, digest and zxid as computed on every server${step.params.isReplicating ? "" : "; probe a write and its sync"}`,
    verifies: "every server has all znodes",
  }),
  observe: createAlwaysApplyObserver("verified", "not verified yet"),
  apply: verifyServers,
});

async function verifyServers(context: Context) {
  const { ensemble, result, log } = context;
  const { servers, isReplicating } = context.params;
  const started = ensemble.selectServers(servers);
  const check = { ensemble, started, seedName: result(seed).name, expected: getExpectedTree(context), log };

  const isFinishedOnlyToRollBack = context.runtime.state.isLeavingDestination;
  if (isFinishedOnlyToRollBack) {
    const statuses = await started.status({ quick: true });
    const serving = statuses.filter(hasLeader).map(({ server }) => server);
    if (serving.length < servers.length) return verifyBeforeRollback(check, serving);
  }
  return isReplicating ? verifyReplica(context, check) : verifySnapshotCopy(context, check);
}

function getExpectedTree({ params: { isReplicating }, result }: Context): ExpectedTree {
  if (!isReplicating) return result(computeExpectedTreeDefinition);
  // Replicating servers have received no log yet, so they must hold exactly the tree of the seed.
  const { znodes, digest, aclDigest, lastZxid } = result(seed);
  return { znodes, digest, aclDigest, zxid: lastZxid };
}

/** The servers that do serve must have loaded the right tree, because the rollback copies their tree back. */
async function verifyBeforeRollback(check: TreeCheck, serving: readonly Server[]) {
  await requireLoadedTrees(check, serving);
  const servers = serving.map(({ name }) => name);
  return { ...check.expected, servers, trees: [], probe: "no test write, since the move is reversed" };
}

async function verifyReplica({ params: { servers } }: Context, check: TreeCheck) {
  // The comparison and the flush both grow with the data. A handshake for an unknown session changes neither tree nor zxid.
  const [{ fullyCompared: trees }] = await gatherInOrder([
    requireReplicaTree(check),
    flushSeed(check),
    probeClientHandshakes(check),
  ]);
  return { servers, trees, ...check.expected, probe: "no test write, since the servers replicate" };
}

async function verifySnapshotCopy(context: Context, check: TreeCheck) {
  const { servers } = context.params;
  const { started } = check;
  const { fullyCompared: trees } = await requireSnapshotCopyTree(check);
  await flushSeed(check);
  await requireDigestsAgree(started.servers, () => probeWrite(started.servers), context);
  const probe = `a write on ${servers[0]} was seen on ${servers.length - 1} others`;
  return { servers, trees, ...check.expected, probe };
}

/**
 * A new leader may overwrite the seed with a snapshot of the same name, and does not flush that file. The election is over
 * by now, so the file is flushed here. Otherwise the verified data might not survive a power failure.
 */
async function flushSeed({ started, seedName }: TreeCheck): Promise<void> {
  await Promise.all(started.servers.map((server) => flushSnapshots(server, seedName)));
}

/**
 * After a live cutover, the clients must be able to resume their sessions at once. Older clients send a shorter handshake,
 * so both forms are tested beforehand.
 */
async function probeClientHandshakes({ ensemble, started }: TreeCheck): Promise<void> {
  const { side, version = "" } = ensemble;
  // The source has served these clients before.
  if (side !== "target") return;
  // Some 3.9 releases are known to fail this test. The preflight accepts such a target only if the source has the same flaw.
  if (!hasReleaseTrait(version, "answersOldHandshake")) return;
  await Promise.all(started.servers.map(probeHandshakes));
}
