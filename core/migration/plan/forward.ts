/** Plans the move to the target: observes both sides and the consumers, collects every problem, and plans. */
import type { ConsumerState } from "../../consumers/driver";
import type { Problem } from "../../engine/errors";
import { Refusal } from "../../engine/errors";
import { movesAll, type Route } from "../../engine/route";
import type { Plan } from "../../engine/step";
import { waitFor } from "../../engine/wait";
import { observeEnsemble } from "../../zookeeper/observation/observe";
import { findCrossReferences } from "../preflight/cross-references";
import { checkServiceCommands } from "../preflight/check-service";
import { compareSettings } from "../preflight/compare-settings";
import { observeSettings } from "../../zookeeper/observation/observe-settings";
import { checkForeign, checkSecure, checkWriters, sortClients } from "../preflight/clients";
import { checkConsumer, dialledByConsumers, moveOf, observeConsumers } from "../state/consumers";
import { checkBeforeMove } from "../preflight/check-ensembles";
import { findStoppedTarget } from "../preflight/target-data";
import { checkCommands } from "../preflight/check-commands";
import { checkNewer } from "../preflight/check-move";
import { tryPorts } from "../../zookeeper/steps/install/try-ports";
import type { Context } from "../state/context";
import { stillFenced } from "../state/context";
import type { MigrationArgs } from "../state/args";
import { withFlags } from "../state/sides";
import { STRATEGIES } from "./strategies";
import { checkFollowing } from "./live-strategy";
import type { ForwardFacts } from "../preflight/facts";
import { withConsumers } from "./consumer-stages";
import { checksBefore } from "./verify";
import type { Chosen } from "../state/route";
import { askedRoute, chooseRoute } from "../state/route";
import { checkForwarding, checkForwardingRoute } from "../preflight/forwarding";
import { checkClientPorts, compareSecurity } from "../preflight/compare-security";

/** How long to wait for consumers after an undo. A consumer that lost its session needs some seconds to reconnect. */
const WELL_AGAIN_MS = 60_000;

/** Observes the hosts before a migration. The target need not be installed yet. */
export async function observeForward(context: Context, { isPreview = false } = {}): Promise<ForwardFacts> {
  const { runtime, args } = context;
  const fenced = stillFenced(context);
  const consumers = await observeWorking(context, fenced);
  // Observe the ensembles after the consumers, so that other clients have also had time to reconnect to the source.
  const source = runtime.ensemble("source");
  const target = runtime.ensemble("target");
  const [ensemble, onTarget] = await Promise.all([observeEnsemble(source), observeEnsemble(target)]);
  const [clients, settings, crossReferences, commands, ofService] = await Promise.all([
    sortClients(context, source, ensemble),
    observeSettings(source, ensemble),
    findCrossReferences(runtime, ensemble, target),
    checkCommands(runtime, args),
    askedRoute(args, "target").fromKeepsServing ? [] : checkServiceCommands(source, ensemble),
  ]);
  const asked = askedRoute(args, "target");
  const stoppedTarget = movesAll(asked) ? undefined : await findStoppedTarget(context);
  const claims = await checkBeforeMove(context, { source: ensemble, target: onTarget }, stoppedTarget);
  const { forwards = false } = asked;
  const security = { from: source, to: target, facts: ensemble, target: args.target, forwards };
  const ofSecurity = [
    ...checkClientPorts(source, ensemble),
    ...(movesAll(asked) ? await compareSecurity(security) : []),
  ];
  const ofForwarding = forwards ? await checkForwarding(context, { source, target, ensemble, clients }) : [];
  // Probe the ports last, so that no other check mistakes the probe's listeners for servers.
  const ports = await tryPorts(target, args.target, {
    clients: dialledByConsumers(context),
    listens: isPreview,
  });
  return {
    ports,
    source: withFlags(source, ensemble),
    target,
    ensemble,
    stoppedTarget,
    ensembleProblems: [...crossReferences, ...claims, ...ofSecurity, ...ofForwarding],
    consumers,
    fenced,
    clients,
    settings: compareSettings(settings, args.target),
    commands: [...ofService, ...commands],
  };
}

/** Observes every consumer. If a move was just undone, waits for the consumers to reconnect to the restarted source. */
async function observeWorking(context: Context, fenced: ReadonlySet<string>): Promise<ConsumerState[]> {
  const { args, history } = context;
  const problemsOf = (state: ConsumerState, healthMatters: boolean) =>
    checkConsumer(moveOf(args, state, askedRoute(args, "target")), healthMatters);
  const isWell = (state: ConsumerState) =>
    fenced.has(state.consumer.name) || problemsOf(state, true).length === problemsOf(state, false).length;
  let consumers: ConsumerState[] = [];
  await waitFor(
    async () => {
      consumers = await observeConsumers(context, "target");
      const unwell = consumers.filter((state) => !isWell(state));
      const isHopeless = unwell.some(({ facts }) => facts?.mayRecover === false);
      return {
        done: unwell.length === 0 || isHopeless,
        found: unwell.map(({ consumer }) => consumer.name).join(", "),
      };
    },
    { timeoutMs: history.runs.at(-1)?.outcome === "undone" ? WELL_AGAIN_MS : 0, everyMs: 1_000 },
  );
  return consumers;
}

export function chooseForward(context: Context, facts: ForwardFacts): Promise<Chosen> {
  return chooseRoute(context.args, () => checkFollowing(context, facts));
}

/** Returns every problem that prevents the migration. */
export function checkForward(args: MigrationArgs, facts: ForwardFacts, route: Route): Problem[] {
  const { ensemble, clients, consumers } = facts;
  return [
    ...STRATEGIES[route.strategy].check(args, facts),
    ...facts.ensembleProblems,
    ...checkForwardingRoute(args, route),
    ...checkNewer(args, ensemble),
    ...facts.ports.problems,
    ...(movesAll(route) ? facts.settings.problems : []),
    ...(route.fromKeepsServing ? [] : checkForeign(args, clients)),
    ...checkSecure(args.source, clients),
    ...consumers.flatMap((state) =>
      checkConsumer(moveOf(args, state, route), !facts.fenced.has(state.consumer.name)),
    ),
    ...checkWriters(args, clients),
    ...facts.commands,
  ];
}

/** @throws Refusal with every problem */
export function planForward(args: MigrationArgs, facts: ForwardFacts, route: Route): Plan {
  const { source, target, consumers, fenced } = facts;
  const problems = checkForward(args, facts, route);
  if (problems.length > 0) throw new Refusal(problems);
  const sides = { route, from: source, to: target };
  const plan = STRATEGIES[route.strategy].plan(withConsumers({ args, ...sides }, consumers, fenced), facts);
  const working = consumers.filter((state) => !fenced.has(state.consumer.name));
  return { ...plan, stages: [...checksBefore(args, working, route), ...plan.stages] };
}
