/** Plans the move to the target: observes both sides and the consumers, collects every problem, and plans. */
import type { ConsumerState } from "../../consumers/driver";
import type { Problem } from "../../engine/errors";
import { Refusal } from "../../engine/errors";
import { movesWholeEnsemble, type Route } from "../../engine/route";
import type { Plan } from "../../engine/step";
import { waitFor } from "../../engine/wait";
import { observeEnsemble } from "../../zookeeper/observation/observe";
import { findClosableSides } from "../preflight/closable";
import { findCrossReferences } from "../preflight/cross-references";
import { checkServiceCommands } from "../preflight/check-service";
import { compareSettings } from "../preflight/compare-settings";
import { observeSettings } from "../../zookeeper/observation/observe-settings";
import {
  checkForeignClients,
  checkSecureSetting,
  checkWriterAddresses,
  classifyClients,
} from "../preflight/clients";
import {
  checkConsumer,
  listTargetPortsByConsumerHost,
  buildConsumerMove,
  observeConsumers,
} from "../state/consumers";
import { checkBeforeMove } from "../preflight/check-ensembles";
import { findStoppedTarget } from "../preflight/target-data";
import { checkUserCommands } from "../preflight/check-commands";
import { checkTargetVersion } from "../preflight/check-move";
import { testPortConnectivity } from "../../zookeeper/steps/install/try-ports";
import type { MigrationContext } from "../state/context";
import { findFencedConsumers } from "../state/context";
import type { MigrationArgs } from "../state/args";
import { applyObservedTraits } from "../state/sides";
import { STRATEGIES } from "./strategies";
import { checkLiveSupport } from "./live-strategy";
import type { MigrationFacts } from "../preflight/facts";
import { addConsumerFence } from "../plan/consumer-stages";
import { planPreflightChecks } from "../plan/verify";
import type { RouteChoice } from "../state/route";
import { getRequestedRoute, chooseRoute } from "../state/route";
import { checkForwardingRoute } from "../preflight/forwarding";
import { chooseMigrationForwarding, type ForwardingDecision } from "./choose-forwarding";
import { checkClientPorts, compareSecurity } from "../preflight/compare-security";
import { isRehearsed, planRehearsal } from "../plan/rehearsal";
import { omitSeeding } from "../plan/standby";

/** How long to wait for consumers after an undo. A consumer that lost its session needs some seconds to reconnect. */
const RECONNECT_TIMEOUT_MS = 60_000;

/** Observes the hosts before a migration. The target need not be installed yet. */
export async function observeMigrationFacts(
  context: MigrationContext,
  { isPreview = false } = {},
): Promise<MigrationFacts> {
  const { runtime, args } = context;
  const fenced = findFencedConsumers(context);
  const consumers = await observeConsumersWhenHealthy(context, fenced);
  // Observe the ensembles after the consumers, so that other clients have also had time to reconnect to the source.
  const source = runtime.ensemble("source");
  const target = runtime.ensemble("target");
  const [ensemble, onTarget] = await Promise.all([observeEnsemble(source), observeEnsemble(target)]);
  const [clients, settings, crossReferences, commands, ofService] = await Promise.all([
    classifyClients(context, source, ensemble),
    observeSettings(source, ensemble),
    findCrossReferences(runtime, ensemble, target),
    checkUserCommands(runtime, args),
    movesWholeEnsemble(getRequestedRoute(args, "target")) ? checkServiceCommands(source, ensemble) : [],
  ]);
  const requested = getRequestedRoute(args, "target");
  const stoppedTarget = movesWholeEnsemble(requested) ? undefined : await findStoppedTarget(context);
  const claims = await checkBeforeMove(context, { source: ensemble, target: onTarget }, stoppedTarget);
  const security = { from: source, to: target, facts: ensemble, target: args.target };
  const ofSecurity = [
    ...checkClientPorts(source, ensemble),
    ...(movesWholeEnsemble(requested) ? await compareSecurity(security) : []),
  ];
  const closable = movesWholeEnsemble(requested)
    ? await findClosableSides({ source, target }, args.target)
    : undefined;
  // Probe the ports last, so that no other check mistakes the probe's listeners for servers.
  const ports = await testPortConnectivity(target, args.target, {
    clients: listTargetPortsByConsumerHost(context),
    listens: isPreview,
  });
  return {
    ports,
    closable,
    source: applyObservedTraits(source, ensemble),
    target,
    ensemble,
    stoppedTarget,
    ensembleProblems: [...crossReferences, ...claims, ...ofSecurity],
    consumers,
    fenced,
    clients,
    settings: compareSettings(settings, args.target),
    commands: [...ofService, ...commands],
    standby: context.history.standby,
    isRehearsed: context.history.standby && isRehearsed(context),
  };
}

/** Observes every consumer. If a move was just undone, waits for the consumers to reconnect to the restarted source. */
async function observeConsumersWhenHealthy(
  context: MigrationContext,
  fenced: ReadonlySet<string>,
): Promise<ConsumerState[]> {
  const { args, history } = context;
  const listProblems = (state: ConsumerState, healthMatters: boolean) =>
    checkConsumer(buildConsumerMove(args, state, getRequestedRoute(args, "target")), healthMatters);
  const isHealthy = (state: ConsumerState) =>
    fenced.has(state.consumer.name) || listProblems(state, true).length === listProblems(state, false).length;
  let consumers: ConsumerState[] = [];
  await waitFor(
    async () => {
      consumers = await observeConsumers(context, "target");
      const unhealthy = consumers.filter((state) => !isHealthy(state));
      const isHopeless = unhealthy.some(({ facts }) => facts?.mayRecover === false);
      return {
        done: unhealthy.length === 0 || isHopeless,
        found: unhealthy.map(({ consumer }) => consumer.name).join(", "),
      };
    },
    { timeoutMs: history.runs.at(-1)?.outcome === "undone" ? RECONNECT_TIMEOUT_MS : 0, everyMs: 1_000 },
  );
  return consumers;
}

/** Resolves `auto` in the strategy and then in the forwarding, which only a live move can have. */
export async function chooseMigrationRoute(
  context: MigrationContext,
  facts: MigrationFacts,
): Promise<RouteChoice & ForwardingDecision> {
  const args = facts.standby ? { ...context.args, reviewed: "live" } : context.args;
  const { route, instead } = await chooseRoute(args, () => checkLiveSupport(context, facts));
  const decision = await chooseMigrationForwarding(context, facts, route);
  // The repointings must learn that a move by snapshot does not forward, although the arguments ask for it.
  const isDropped = getRequestedRoute(context.args, "target").forwards && !route.forwards;
  return { ...decision, instead, ...(isDropped && { forwarding: { forwards: false, warnings: [] } }) };
}

/** Returns every problem that prevents the migration. */
export function runMigrationChecks(args: MigrationArgs, facts: MigrationFacts, route: Route): Problem[] {
  const { ensemble, clients, consumers } = facts;
  return [
    ...STRATEGIES[route.strategy].check(args, facts),
    ...facts.ensembleProblems,
    ...checkForwardingRoute(args, route),
    ...checkTargetVersion(args, ensemble),
    ...facts.ports.problems,
    ...(movesWholeEnsemble(route) ? facts.settings.problems : []),
    ...(!movesWholeEnsemble(route) || route.forwards ? [] : checkForeignClients(args, clients)),
    ...checkSecureSetting(args.source, clients),
    ...consumers.flatMap((state) =>
      checkConsumer(buildConsumerMove(args, state, route), !facts.fenced.has(state.consumer.name)),
    ),
    ...checkWriterAddresses(args, clients),
    ...facts.commands,
  ];
}

/**
 * With a standby, plans only the rest of the move.
 * @throws Refusal with every problem
 */
export function planMigration(args: MigrationArgs, facts: MigrationFacts, route: Route): Plan {
  const { source, target, consumers, fenced } = facts;
  const problems = runMigrationChecks(args, facts, route);
  if (problems.length > 0) throw new Refusal(problems);
  const sides = { route, from: source, to: target };
  const plan = STRATEGIES[route.strategy].plan(addConsumerFence({ args, ...sides }, consumers), facts);
  const working = consumers.filter((state) => !fenced.has(state.consumer.name));
  const checks = [
    ...planPreflightChecks(args, working, route),
    ...planRehearsal({ args, ...sides }, facts.isRehearsed),
  ];
  return { ...plan, stages: [...checks, ...(facts.standby ? omitSeeding(plan) : plan).stages] };
}
