/** Plans the rollback of a migration from whatever is left of the target. */
import type { ConsumerState } from "../../consumers/driver";
import { Refusal } from "../../engine/errors";
import type { Route } from "../../engine/route";
import type { Plan } from "../../engine/step";
import { observeEnsemble } from "../../zookeeper/observation/observe";
import { checkConsumer, moveOf, observeConsumers } from "../state/consumers";
import { checkBeforeRollback } from "../preflight/check-ensembles";
import { checkCommands } from "../preflight/check-commands";
import { checkForeign, sortClients } from "../preflight/clients";
import type { Context } from "../state/context";
import { stillFenced } from "../state/context";
import { bySnapshot, checkRollbackRoute, forwardRoute, rollbackRoute } from "../state/route";
import { STRATEGIES } from "./strategies";
import { withConsumers } from "./consumer-stages";
import { movesAll } from "../../engine/route";

/**
 * @param allowsLive false after a live rollback has failed
 * @throws Refusal with every problem
 */
export async function planRollback(
  context: Context,
  mayFollow = true,
): Promise<{ plan: Plan; route: Route; consumers: ConsumerState[] }> {
  const { runtime, args, history } = context;
  const forward = forwardRoute(history);
  const wanted = rollbackRoute(args, forward);
  const contradictions = checkRollbackRoute(wanted, forward);
  if (contradictions.length > 0) throw new Refusal(contradictions);
  const [from, to] = [runtime.ensemble("target"), runtime.ensemble("source")];
  const [target, source, consumers] = await Promise.all([
    observeEnsemble(from),
    observeEnsemble(to),
    observeConsumers(context, "source"),
  ]);
  const back = await STRATEGIES[wanted.strategy].observeRollback(context, { source, target });
  const route = mayFollow && back.canFollow ? wanted : bySnapshot(wanted);
  const problems = [
    ...back.problems,
    ...(movesAll(route) ? await checkBeforeRollback(context, { source, target }) : []),
    ...consumers.flatMap((state) => checkConsumer(moveOf(args, state, route), false)),
    ...(await checkCommands(runtime, args)),
  ];
  if (problems.length > 0) throw new Refusal(problems);
  const move = { args, route, from, to: back.source };
  return { plan: back.plan(withConsumers(move, consumers, stillFenced(context))), route, consumers };
}

/**
 * A standby may have been planned days ago, and would disconnect clients that have connected since.
 * @throws Refusal for each such client, unless `acceptForeignClients` is set
 */
export async function refuseNewClients(context: Pick<Context, "runtime" | "args">): Promise<void> {
  const target = context.runtime.ensemble("target");
  const clients = await sortClients(context, target, await observeEnsemble(target));
  const problems = checkForeign(context.args, clients, "target");
  if (problems.length > 0) throw new Refusal(problems);
}
