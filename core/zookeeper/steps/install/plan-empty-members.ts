/**
 * Plans the starts of the empty members in a round (`plan-restarts.ts`). Pure.
 *
 * Empty servers that start together could elect one of themselves, and the ensemble would then serve an empty tree. So
 * they start after the members with data, one at a time. Before each start, the servers that run by then must have
 * synced with a leader.
 */
import type { Stage } from "../../../engine/step";
import { planEmptyMemberJoins } from "../service/await-quorum";
import { startStep } from "../service/start";
import { listNames } from "./observe";
import { planConfiguration, planLoginTrials, planStarts } from "./plan-stages";
import type { RoundContext } from "./round-context";
import { orderByData, type ImmediateChanges } from "./select-restarts";

export function planEmptyMemberStarts(context: RoundContext, immediate: ImmediateChanges): Stage[] {
  const joiningNames = listNames(immediate.empty);
  if (joiningNames.length === 0) return [];

  // `order.later` has all empty servers. Those that this round does not start are running already, and are waited for
  // like the servers with data.
  const order = orderByData(context);
  const running = order.later.filter(({ name }) => !joiningNames.includes(name));
  const joining = order.later.filter(({ name }) => joiningNames.includes(name));
  const joinOrder = { first: [...order.first, ...running], later: joining };

  return [
    planWaitForLoadingServers(context),
    ...planEmptyMemberJoins(context.ensemble, joinOrder, (name) => planStart(context, immediate, name)),
  ];
}

/**
 * A server that is still loading its data does not answer, and takes no part in an election, so the empty servers must
 * wait for it. A start step does that: on a server that runs already, it only waits for an answer.
 */
function planWaitForLoadingServers({ ensemble, liveMembers }: RoundContext): Stage {
  const loading = liveMembers.filter(({ mode }) => mode === "no answer");
  const steps = planStarts(ensemble, loading).map((step) => ({ ...step, id: `await ${step.host}` }));
  return { phase: "start", steps };
}

/**
 * An empty server is configured only right before its start. Once it has a `myid` and an enabled unit, systemd or a
 * reboot could start it at any moment, even after this run is interrupted.
 */
function planStart(
  context: RoundContext,
  { empty, triedBeforeStart }: ImmediateChanges,
  name: string,
): Stage[] {
  const hasName = (state: { readonly name: string }) => state.name === name;
  return [
    planConfiguration(context.args, empty.filter(hasName)),
    planLoginTrials(context, triedBeforeStart.filter(hasName)),
    { phase: "start", steps: [startStep(context.ensemble, { name }, "emptyMember")] },
  ];
}
