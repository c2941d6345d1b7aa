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

/** A server that has lost its session needs seconds to find an ensemble that serves again. */
const WELL_AGAIN_MS = 60_000;

/** Observes the hosts before a move forward. The target need not exist yet. */
export async function observeForward(context: Context, { isPreview = false } = {}): Promise<ForwardFacts> {
  const { runtime, args } = context;
  const fenced = stillFenced(context);
  const consumers = await observeWorking(context, fenced);
  // This comes after the consumers. While we wait for them, other clients find the source again too.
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
  // This comes last, so that no check takes its listeners for servers.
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

/**
 * Observes every consumer. If a move was just undone, the ensemble was started again. Then we wait until the
 * consumers work with it.
 */
async function observeWorking(context: Context, fenced: ReadonlySet<string>): Promise<ConsumerState[]> {
  const { args, history } = context;
  const problemsOf = (one: ConsumerState, healthMatters: boolean) =>
    checkConsumer(moveOf(args, one, askedRoute(args, "target")), healthMatters);
  const isWell = (one: ConsumerState) =>
    fenced.has(one.consumer.name) || problemsOf(one, true).length === problemsOf(one, false).length;
  let consumers: ConsumerState[] = [];
  await waitFor(
    async () => {
      consumers = await observeConsumers(context, "target");
      const unwell = consumers.filter((one) => !isWell(one));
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

/** All reasons against moving forward. */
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
    ...consumers.flatMap((one) =>
      checkConsumer(moveOf(args, one, route), !facts.fenced.has(one.consumer.name)),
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
  const working = consumers.filter((one) => !fenced.has(one.consumer.name));
  return { ...plan, stages: [...checksBefore(args, working, route), ...plan.stages] };
}
