/**
 * The plan of a live migration. A live rollback is the same plan with the ensembles swapped, so this file calls them
 * `from`, which serves now, and `to`, the destination.
 *
 * The destination is seeded from a snapshot and started behind a firewall rule. A relay in this process then reads the
 * transaction log of `from`'s leader (the donor) and replays it on the destination, sessions included. Writes pause only
 * for the cutover: kill `from`, replay the last transactions, and open the destination. The pause therefore does not
 * grow with the data, and the two ensembles never accept clients at the same time.
 *
 * Stages run in order, and the steps of a stage run concurrently (`engine/execute.ts`). If a step fails before the point
 * of no return, the steps that ran are undone in reverse order, and `from` serves again from its own files. After that
 * point, the run can only be resumed, and going back is a rollback that copies the data.
 *
 * Clients are of two kinds. *Consumers* are declared in the stack, and their own resources repoint them after this plan.
 * *Other clients* are allowed only with `forwardClientPort` or `acceptForeignClients`, and keep their sessions.
 */
import { BEST_EFFORT, type Plan, type Stage } from "../../engine/step";
import { cutoverStep } from "../../zookeeper/steps/cutover/cutover";
import { replicateStep, checkReplicationStep } from "../../zookeeper/steps/cutover/replicate";
import { keepSessionsStep } from "../../zookeeper/steps/cutover/keep-sessions";
import { openPortStep, releaseClientsStep } from "../../zookeeper/steps/cutover/open-port";
import { resetConnectionsStep } from "../../zookeeper/steps/cutover/reset-connections";
import { detachSessionsStep, restoreTimeoutsStep } from "../../zookeeper/steps/cutover/timeout-steps";
import type { MoveArgs, MoveFacts } from "../../zookeeper/steps/definition/move";
import { closePortStep, holdClientsStep } from "../../zookeeper/steps/fence/close-port";
import { checkLeaderStep } from "../../zookeeper/steps/fence/check-leader";
import { forwardStep, keepForwardingStep } from "../../zookeeper/steps/forwarding/steps";
import { cleanStagingStep } from "../../zookeeper/steps/seed/clean-staging";
import { startStep } from "../../zookeeper/steps/service/start";
import { dataGuardStep } from "../../zookeeper/steps/undo/data-guard";
import { undoGuardStep } from "../../zookeeper/steps/undo/undo-guard";
import { computeExpectedTreeStep } from "../../zookeeper/steps/verify/compute-expected-tree";
import { verifyTreeStep } from "../../zookeeper/steps/verify/verify-tree";
import {
  buildPlan,
  planElection,
  planFence,
  planFenceOfUnreachable,
  planSeeding,
  planStopForwarding,
  requireQuorum,
} from "./shared-stages";

export function planLiveMove(move: MoveArgs, facts: MoveFacts): Plan {
  if (move.route.fromKeepsServing)
    throw new Error("a live move from an ensemble that keeps serving should have been refused");
  const destination = move.to.only(facts.reachableTo);
  const keepsSessions = move.consumerAddresses !== undefined;
  // Without other clients, nobody has to be held during the cutover or told to reconnect after it.
  const heldServers = keepsSessions ? move.from.only(facts.reachableFrom).servers : [];
  const forwardingServers = move.route.forwards ? heldServers : [];
  const ifKeepingSessions = <Item>(item: Item) => (keepsSessions ? [item] : []);

  const stages: Stage[] = [
    // 1. Seed. `from` serves as usual. Every destination server gets the same compacted snapshot of the donor.
    ...planSeeding(move, facts),

    // 2. Start the destination with its client port closed, because a client's write there would diverge from `from`.
    // Each server must have loaded exactly the tree that we computed from the snapshot.
    { phase: "prepare", steps: destination.servers.map(closePortStep) },
    {
      phase: "start",
      steps: [
        ...destination.servers.map((server) => startStep(move.to, server, { isReplicating: true })),
        computeExpectedTreeStep(move, facts),
      ],
    },
    ...planElection(destination, { isReplicating: true }),
    { phase: "start", steps: [verifyTreeStep(move, facts)] },

    // 3. Replicate until the lag is small. The relay keeps running in the background until the cutover, and compares
    // each transaction with what the destination commits. The sessions of other clients are listed repeatedly, because
    // a stopped server can no longer tell whose they are.
    {
      phase: "replicate",
      steps: [
        // Deleting a large staging directory is slow, so it is not left for the pause.
        cleanStagingStep(move, facts),
        ...ifKeepingSessions(keepSessionsStep(move, facts, "before it follows")),
      ],
    },
    { phase: "replicate", steps: [replicateStep(move, facts)] },
    { phase: "replicate", steps: ifKeepingSessions(keepSessionsStep(move, facts, "before the pause")) },
    // Replicated sessions have extended timeouts, because their clients cannot ping the destination yet.
    { phase: "replicate", steps: ifKeepingSessions(restoreTimeoutsStep(move)) },

    // 4. The write pause begins, first for the consumers that have to stop writing by themselves.
    ...move.consumerFence,
    // The last checks while `from` still serves. The data guard records its zxid: an undo restarts `from` only if its
    // files still reach that zxid.
    {
      phase: "fence",
      steps: [checkLeaderStep(move, facts), checkReplicationStep(move, facts), dataGuardStep(move, facts)],
    },
    // The pause begins for all other clients. Their packets are dropped rather than refused, so that they wait instead
    // of trying every address and backing off.
    {
      phase: "fence",
      steps: [
        ...ifKeepingSessions(keepSessionsStep(move, facts, "before it stops")),
        ...heldServers.map(holdClientsStep),
      ],
    },

    // 5. Fence: disable every server of `from` so that nothing restarts it, and kill it. The followers go first and the
    // donor last, so that no other server can be elected and acknowledge writes that the donor's log lacks.
    ...planFence(move, facts, { kill: true }),

    // 6. Cut over: replay the rest of the donor's log, prove from the other voters' logs that no acknowledged write is
    // missing, and end the sessions that are not kept, so that restarted consumers do not wait for their own locks.
    { phase: "cutover", steps: [cutoverStep(move, facts)] },

    // 7. Open the destination. A majority of its voters must succeed; unreachable hosts are deferred to the next `up`.
    // With other clients, this is the point of no return, because they may write at once. Without them, the move can
    // still be undone, provided that the undo guard finds no client's write in the destination's logs.
    {
      phase: "cutover",
      steps: [
        ...destination.servers.map((server) => openPortStep(move, server)),
        ...planStopForwarding(move, facts),
        ...(keepsSessions ? [] : [undoGuardStep(move, facts)]),
      ],
      quorum: requireQuorum(move.to, facts),
    },

    // 8. Send the waiting clients to the destination: forward the old addresses if asked to, lift the hold on every
    // host, and only then reset the stale connections. This ends their pause; a consumer's ends when it is repointed.
    // Any host may be deferred here, because a client skips an address that fails.
    {
      phase: "cutover",
      steps: forwardingServers.map((server) => forwardStep(move, server)),
      quorum: BEST_EFFORT,
    },
    { phase: "cutover", steps: heldServers.map(releaseClientsStep), quorum: BEST_EFFORT },
    { phase: "cutover", steps: heldServers.map(resetConnectionsStep), quorum: BEST_EFFORT },

    // 9. Clean up. The relay stops keeping the sessions alive, which cannot be deferred because it ends with this
    // process. The forwarding is made to survive firewall reloads and reboots.
    { phase: "clean up", steps: ifKeepingSessions(detachSessionsStep(move)) },
    { phase: "clean up", steps: forwardingServers.map(keepForwardingStep), quorum: BEST_EFFORT },
    ...planFenceOfUnreachable(move, facts),
  ];
  return buildPlan(move, stages);
}
