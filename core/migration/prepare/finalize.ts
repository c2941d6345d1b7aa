/**
 * Plans finalizing, which gives up the rollback: verifies that the target is active and healthy, keeps the old servers
 * disabled, removes their data if requested, and marks the target's hosts.
 */
import { ifReachable, type Problem } from "../../engine/errors";
import { describeSteps } from "../../engine/plan-text";
import { BEST_EFFORT, type Plan, type Stage } from "../../engine/step";
import { awaitQuorumStep } from "../../zookeeper/steps/service/await-quorum";
import { toEnsemble } from "../../zookeeper/server/build-ensemble";
import { formatStrayWrites, readWritesSinceAbandoned } from "../preflight/abandoned-writes";
import type { MigrationContext } from "../state/context";
import type { History } from "../state/history";
import type { MigrationArgs } from "../state/args";
import { findMigrationRoute, getRequestedRoute, hasStoppedSource } from "../state/route";
import { cleanSourceStep, listSourceData } from "../../zookeeper/steps/finalize/clean-source";
import { disableSourceStep } from "../../zookeeper/steps/finalize/disable-source";
import { markFinalizedStep } from "../../zookeeper/steps/finalize/mark-finalized";
import type { Row } from "../../report/model";
import { removeForwardingStep } from "../../zookeeper/steps/forwarding/steps";
import { checkNoForwardedClients, listForwardedClients } from "../preflight/forwarding";
import { movesWholeEnsemble } from "../../engine/route";

const OCCASIONAL_CLIENTS_WARNING =
  "clients that connect only occasionally, such as HBase clients and scheduled jobs, may not have been seen. " +
  "Search your configuration for the old addresses: nothing answers there afterwards";

/** Returns the summary and the steps that a preview of finalizing shows. */
export async function reviewFinalize(
  context: MigrationContext,
): Promise<{ summary: Row[]; steps: string[] }> {
  const earlier = ((await listForwardedClients(context)) ?? []).flatMap(({ address }) => address ?? []);
  const warning = `${[...new Set(earlier)].sort().join(", ")} came through the old addresses in the last week, and will be refused there`;
  return {
    summary: [
      ["Closes", "the rollback, for good: destroy then removes the resources and touches no host"],
      ...(await describeDeletions(context)),
      ...(earlier.length > 0 ? [["Warning", warning] as const] : []),
      ...(hasStoppedSource(context.history) ? [["Warning", OCCASIONAL_CLIENTS_WARNING] as const] : []),
    ],
    steps: describeSteps(
      planFinalize(context.args, context.history),
      "-- from here on there is no rollback --",
    ),
  };
}

/** One row for each old host, with the directories that `cleanUpSource` deletes there. */
async function describeDeletions({ runtime, args }: MigrationContext): Promise<Row[]> {
  if (!args.cleanUpSource) return [];
  return Promise.all(
    runtime.ensemble("source").servers.map(async (server): Promise<Row> => {
      const paths = await ifReachable(listSourceData(server));
      const listed = paths ? paths.join(", ") || "nothing" : "unknown, because the host cannot be reached";
      return ["Deletes", `${server.name}: ${listed}`];
    }),
  );
}

export async function checkFinalize(context: MigrationContext): Promise<Problem[]> {
  return [
    ...checkNoForwardedClients((await listForwardedClients(context)) ?? []),
    ...(await checkSourceCleanUpSafe(context)),
  ];
}

/**
 * Returns the problems that forbid `cleanUpSource`. No argument overrides them, because no copy of the data would
 * remain.
 */
async function checkSourceCleanUpSafe(context: MigrationContext): Promise<Problem[]> {
  const { args, history } = context;
  if (!args.cleanUpSource) return [];
  const writes = await readWritesSinceAbandoned(context, "source");
  const isShared = !hasStoppedSource(history);
  if (!isShared && writes.state === "absent") return [];
  const found = [
    ...(isShared ? ["a source that the move has left running for other clients"] : []),
    ...(writes.state === "absent" ? [] : [formatStrayWrites(writes, "source")]),
  ];
  return [
    {
      code: "source-has-other-data",
      where: "cleanUpSource",
      found: `true, and ${found.join(", and ")}`,
      expected: "a source that has nothing but what the target got",
      fix: "Remove cleanUpSource and run pulumi up. Keep the old data until its servers are stopped for good and nobody needs these writes.",
    },
  ];
}

/** @param history absent for an offline plan */
export function planFinalize(args: MigrationArgs, history?: History): Plan {
  const isStopped =
    movesWholeEnsemble(getRequestedRoute(args, "target")) && (!history || hasStoppedSource(history));
  const route = history ? findMigrationRoute(history) : getRequestedRoute(args, "target");
  const target = toEnsemble("target", args.target);
  const source = toEnsemble("source", args.source);
  const first = target.servers[0];
  const stages: Stage[] = [
    { phase: "clean up", steps: first ? [awaitQuorumStep(target, first, 60_000)] : [] },
    // The next two stages are best effort, so that a retired old host cannot block finalizing. The fence has already
    // disabled the source.
    {
      phase: "clean up",
      steps: route?.forwards ? source.servers.map(removeForwardingStep) : [],
      quorum: BEST_EFFORT,
    },
    { phase: "clean up", steps: isStopped ? source.servers.map(disableSourceStep) : [], quorum: BEST_EFFORT },
    {
      phase: "clean up",
      steps: args.cleanUpSource ? source.servers.map(cleanSourceStep) : [],
    },
    {
      phase: "clean up",
      steps: target.servers.map(markFinalizedStep),
    },
  ];
  return {
    title: "finalize",
    operation: { kind: "finalize" },
    stages: stages.filter(({ steps }) => steps.length > 0),
  };
}
