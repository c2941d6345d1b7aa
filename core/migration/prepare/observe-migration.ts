/**
 * Observes the consumers and both ensembles before a move to the target, for `migration.ts`. The target need not be installed
 * yet. Changes nothing.
 */
import { hasDeferredHostReturned, type ConsumerMove, type ConsumerState } from "../../consumers/driver";
import { gatherInOrder } from "../../engine/errors/combine-failures";
import { movesWholeEnsemble, type Route } from "../../engine/route";
import { waitFor } from "../../engine/wait";
import { observeEnsemble } from "../../zookeeper/observation/observe";
import { observeSettings } from "../../zookeeper/observation/observe-settings";
import { buildConsumerMove, checkConsumer, observeConsumers } from "../declared-consumers";
import { applyObservedTraits } from "../inputs/traits";
import { classifyClients } from "../preflight/clients/clients";
import { findStoppedTarget } from "../preflight/data/stopped-target";
import type { MigrationFacts } from "../preflight/facts";
import { prefetchForChecks } from "../preflight/first-reads";
import { compareSettings } from "../preflight/settings/compare-settings";
import { listUnsettledConsumers, type MigrationContext } from "../state/context";
import type { History } from "../state/history";

/** How long to wait for consumers after an undo. A consumer that lost its session needs some seconds to reconnect. */
const RECONNECT_TIMEOUT_MS = 60_000;

export async function observeMigrationFacts(
  context: MigrationContext,
  route: Route,
): Promise<MigrationFacts> {
  const { runtime, args, history } = context;
  const unsettled = new Set(listUnsettledConsumers(context));
  // After an undo the consumers come first, so that other clients have also had time to reconnect to the source.
  const reconnected = wasLastRunUndone(history)
    ? await observeConsumersOnceReconnected(context, route, unsettled)
    : undefined;

  const source = runtime.ensemble("source");
  const target = runtime.ensemble("target");
  prefetchForChecks(context, route);
  const [consumers, sourceFacts, targetFacts] = await gatherInOrder([
    reconnected ?? observeConsumers(context, "target"),
    observeEnsemble(source),
    observeEnsemble(target),
  ]);
  // The clients are listed only now, because a driver may connect to the source while it observes its consumer.
  const [clients, settings] = await Promise.all([
    classifyClients(context, source, sourceFacts),
    observeSettings(source, sourceFacts),
  ]);

  return {
    source: applyObservedTraits(source, sourceFacts),
    target,
    sourceFacts,
    targetFacts,
    stoppedTarget: movesWholeEnsemble(route) ? undefined : await findStoppedTarget(context),
    consumers,
    // A host that has missed the rollback still names the target, or has no ZooKeeper. This migration's repointing repairs it.
    unsettled: unsettled.union(
      new Set(consumers.filter(hasDeferredHostReturned).map(({ consumer }) => consumer.name)),
    ),
    clients,
    settings: compareSettings(settings, args.target),
    standby: history.standby,
  };
}

/** A standby does not count as the last run, because it affects no client. */
function wasLastRunUndone({ runs, standby }: History): boolean {
  const lastRun = runs.findLast((run) => run !== standby);
  return lastRun?.outcome === "undone";
}

/**
 * An undo may just have restarted the source. So this observes the consumers repeatedly, until all are healthy or waiting
 * cannot help. It returns the last observation in any case, and the checks then report those that are still unhealthy.
 *
 * @param unsettled the consumers that still await their repointing, and so are not expected to be healthy
 */
async function observeConsumersOnceReconnected(
  context: MigrationContext,
  route: Route,
  unsettled: ReadonlySet<string>,
): Promise<ConsumerState[]> {
  const isUnhealthy = (state: ConsumerState) =>
    !unsettled.has(state.consumer.name) && hasHealthProblems(buildConsumerMove(context.args, state, route));

  async function observe() {
    const consumers = await observeConsumers(context, "target");
    const unhealthy = consumers.filter(isUnhealthy);
    const isHopeless = unhealthy.some(({ facts }) => facts?.mayRecover === false);
    // `waitFor` requires a description in `found`, although nothing shows it here.
    return { done: unhealthy.length === 0 || isHopeless, found: `${unhealthy.length} unhealthy`, consumers };
  }

  const { consumers } = await waitFor(observe, { timeoutMs: RECONNECT_TIMEOUT_MS, everyMs: 1_000 });
  return consumers;
}

/**
 * A driver has no separate check of health: its one list of problems also has those of the configuration, which waiting does
 * not solve. So this looks for problems that go away when the driver is told to ignore the consumer's health.
 */
function hasHealthProblems(move: ConsumerMove): boolean {
  const allProblems = checkConsumer(move, { purpose: "migration" });
  const problemsApartFromHealth = checkConsumer(move, { purpose: "rescue" });
  return allProblems.length !== problemsApartFromHealth.length;
}
