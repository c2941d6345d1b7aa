/**
 * Plans a whole-ensemble rollback from whatever is left of the target.
 *
 * If none of the target's files are readable, the source can restart on its own files: those of the fence, or the copy
 * that an unfinished rollback has left. All later writes are then lost, so the operator must accept the loss.
 */
import type { ConsumerArgs } from "../../consumers/driver";
import type { Problem } from "../../engine/errors";
import type { Run } from "../../engine/journal";
import { listSteps } from "../../engine/step";
import type { Ensemble } from "../../zookeeper/server/ensemble";
import { hasProcess, type EnsembleFacts } from "../../zookeeper/observation/observe";
import { checkMajorityHasData, toMemberData } from "../../zookeeper/server/member-data";
import { seed } from "../../zookeeper/steps/seed/seed";
import type { MoveArgs } from "../../zookeeper/steps/definition/move";
import type { DonorChoice } from "../../zookeeper/observation/donor";
import { chooseMigrationDonor, chooseRollbackDonor } from "../../zookeeper/observation/donor";
import { planRestartOnOwnFiles } from "../plan/snapshot";
import { cutover } from "../../zookeeper/steps/cutover/cutover";
import { freeze } from "../../zookeeper/steps/fence/freeze";
import { canCloseHosts } from "../preflight/closable";
import { computeSnapshotLeaseSeconds } from "../plan/pause-limit";
import { planMove } from "../plan/whole-ensemble";
import { tail } from "../../zookeeper/steps/tail/tail";
import type { MigrationArgs } from "../state/args";
import type { MigrationContext } from "../state/context";
import { checkQuorumReachable } from "../preflight/check-move";
import { checkOverwrittenWrites, findLastCopiedZxid } from "../preflight/abandoned-writes";
import { checkDisconnectedClients, checkForeignClients, classifyClients } from "../preflight/clients";
import { checkStrayServers } from "../preflight/stray-servers";
import { applyObservedTraits, applyRecordedTraits } from "../state/sides";
import type { Ensembles } from "../preflight/facts";
import type { DataMove, Rollback } from "./strategy";
import { findReplicationBlocker } from "../preflight/check-live";

export async function observeSnapshotRollback(
  context: MigrationContext,
  ensembles: Ensembles,
): Promise<Rollback> {
  const { runtime, args, history } = context;
  const target = runtime.ensemble("target");
  const forward = history.findLastMoveTo("target");
  const source = applyRecordedTraits(
    applyObservedTraits(runtime.ensemble("source"), ensembles.source),
    ensembles.source,
    forward,
  );
  const { acceptDataLoss } = args;
  // A standby has already checked and replaced the source's data, and needs no snapshot of the target.
  const leader = chooseMigrationDonor(ensembles.target);
  const usesStandby = history.standby && leader.chosen && ensembles.source.servers.every(({ seen }) => seen);
  const choice = usesStandby
    ? leader
    : await chooseRollbackDonor(target, { ...ensembles.target, acceptDataLoss });
  const hosts = {
    reachableFrom: listReachable(ensembles.target),
    reachableTo: listReachable(ensembles.source),
    runningTo: ensembles.source.servers.filter(hasProcess).map(({ server }) => server.name),
  };
  const clients = await classifyClients(context, target, ensembles.target);
  const members = ensembles.source.servers.flatMap(({ server, seen }) =>
    seen ? [toMemberData(server.name, seen)] : [],
  );
  // A live migration has required a source that can be closed. Its servers are stopped now, and cannot be asked again.
  const wasClosable =
    forward && (cutover.isIn(forward.plan) || freeze.findParams(forward.plan)?.fromIsClosable);
  // An unreachable server that was never disabled may come back and join, with its client port open.
  const hasStrayServer = listSteps({ stages: history.deferred }).some(
    ({ host }) => !hosts.reachableTo.includes(host),
  );
  const toIsClosable =
    wasClosable === true && !hasStrayServer && (await canCloseHosts(source.selectServers(hosts.reachableTo)));
  const fenceZxid = findLastCopiedZxid(history, "source")?.zxid;
  return {
    problems: [
      ...checkDataLoss(choice, args, forward),
      ...(choice.chosen
        ? []
        : checkMajorityHasData(source, members, fenceZxid === undefined ? undefined : BigInt(fenceZxid))),
      ...checkQuorumReachable(source, hosts.reachableTo),
      ...(await checkStrayServers(history, source, hosts.reachableTo)),
      ...(usesStandby ? [] : await checkSourceClients(context, source, ensembles.source)),
      ...(usesStandby ? [] : await checkOverwrittenWrites(context, "source")),
      ...checkForeignClients(args, clients, "target"),
    ],
    source,
    // Live replication needs a leader, and the relay needs every host, because any server may become the leader.
    canReplicate:
      choice.chosen?.donorLeads === true &&
      findReplicationBlocker(source) === undefined &&
      hosts.reachableFrom.length === target.servers.length &&
      hosts.reachableTo.length === source.servers.length,
    plan(move) {
      const { chosen } = choice;
      const wanted = toMoveArgs({ ...move, clients });
      if (!chosen) return planRestartOnOwnFiles(wanted, hosts, members);
      return planMove(wanted, {
        ...chosen,
        ...hosts,
        toIsClosable,
        leaseSeconds: computeSnapshotLeaseSeconds(args, ensembles.target),
        compactionHost: chosen.donor,
        toUnchangedSince: acceptDataLoss ? undefined : fenceZxid,
        membership: seed.findResult(forward)?.membershipBefore,
      });
    },
  };
}

export function toMoveArgs(move: DataMove): MoveArgs {
  const { route, from, to, args, consumerFence, clients } = move;
  // In a rollback, the clients that the old hosts have been forwarding return to the source with their sessions.
  const hasForwardedClients = route.forwards || (route.to === "source" && to.mayForward);
  return {
    route,
    from,
    to,
    consumerFence: [...consumerFence.check, ...consumerFence.stop],
    forwardedConsumers: move.forwardedConsumers,
    hasForwardedClients: hasForwardedClients || undefined,
    acceptDataLoss: args.acceptDataLoss,
    consumerAddresses:
      args.acceptForeignClients || hasForwardedClients ? (clients?.addresses ?? []) : undefined,
    writerAddresses: args.consumers.flatMap(({ writers }: ConsumerArgs) => writers?.addresses ?? []),
  };
}

/**
 * Returns the donor's problems. If the target has no usable files, also reports what restarting on the source's own
 * files would lose.
 */
function checkDataLoss(
  choice: DonorChoice,
  args: MigrationArgs,
  forward: Run | undefined,
): readonly Problem[] {
  if (choice.chosen) return choice.problems;
  if (args.acceptDataLoss) return [];
  const lastZxid = tail.findResult(forward)?.lastZxid;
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
        `then continues with its own files. Every write acknowledged since the move (${then}, begun ${forward?.begun ?? "?"}) is lost, ` +
        "unless a standby or an unfinished rollback has already copied it.",
    },
  ];
}

/**
 * Refuses a rollback that would disconnect the source's other clients. Overriding this takes `acceptDataLoss` as well
 * as `acceptForeignClients`, because the latter may have been set only for the target's clients.
 */
async function checkSourceClients(
  context: MigrationContext,
  source: Ensemble,
  facts: EnsembleFacts,
): Promise<Problem[]> {
  const { args } = context;
  if (args.acceptForeignClients && args.acceptDataLoss) return [];
  if (!facts.servers.some(({ seen }) => seen?.answer.kind === "serving")) return [];
  const { foreign, unnamed } = await classifyClients(context, source.withHosts(context.runtime), facts);
  return checkDisconnectedClients({ foreign, unnamed }, { side: "source", isRollback: true }).map(
    (problem) => ({
      ...problem,
      fix:
        "Find out whose it is, and end it for the time of the rollback. To cut it off, and to give up whatever it has " +
        "written since the move, set both acceptForeignClients: true and acceptDataLoss: true, and run pulumi up.",
    }),
  );
}

function listReachable(facts: EnsembleFacts) {
  return facts.servers.filter((member) => member.seen !== undefined).map((member) => member.server.name);
}
