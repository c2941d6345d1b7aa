/**
 * Plans the installation of an ensemble, and every later change to it.
 *
 * Servers that are down or have no quorum are prepared concurrently. The servers with data are started together, and
 * the others then join one at a time (`server/member-data.ts`). The plan then waits for all servers. If a server cannot
 * join, for example because an earlier run applied a setting only to that server, the change stops while the others
 * still serve.
 *
 * The serving servers are then changed one at a time, followers first and the leader last. Each must be synced before
 * the next is stopped, so there is always a quorum. A server that is up to date is left alone.
 *
 * Planning is pure: the facts come from `observe.ts`, and `engine/execute.ts` runs the steps.
 */
import { namesOf } from "../../../arguments/hosts";
import type { Plan, Stage, Step } from "../../../engine/step";
import type { ConfigFile } from "../../config/config-files";
import { configFiles } from "../../config/config-files";
import type { EnsembleArgs } from "../../config/args";
import { homeOf } from "../../config/args";
import { joinedStep, planJoins } from "../service/joined";
import { orderMembers, type StartOrder } from "../../server/member-data";
import { startStep } from "../service/start";
import { findPrematureVoters } from "../../server/start-order";
import { stopStep } from "../service/stop";
import type { Ensemble, Server } from "../../server/ensemble";
import { ensembleOf } from "../../server/ensemble-of";
import { configureStep } from "./configure";
import { fetchStep } from "./fetch";
import { metricsStep } from "./metrics";
import type { EnsembleObserved, ServerState } from "./observe";
import { unpackStep } from "./unpack";

/** @param leaveDown whether servers that are down are only prepared, and not started */
export function planEnsemble(args: EnsembleArgs, observed: EnsembleObserved, leaveDown = false): Plan {
  const ensemble = ensembleOf("target", args);
  const { metrics } = args;
  const left = leaveDown ? observed.servers.filter(({ mode }) => mode === "down") : [];
  const members = observed.servers.filter((state) => !left.includes(state)).map(({ data }) => data);
  const order = orderMembers(members);
  const premature = findPrematureVoters(order);
  const wrong = observed.servers.filter(
    (state) => state.mode === "down" || differs(args, state) || premature.includes(state.data),
  );
  const idle = wrong.filter((state) => !serves(state));
  const serving = wrong
    .filter(serves)
    .sort((a, b) => LEADER_LAST.indexOf(a.mode) - LEADER_LAST.indexOf(b.mode));
  const joined = joinedStep(ensemble, ensemble.servers[0] as Server, joinTimeoutMs(args));
  // If some servers are left down, the plan does not wait for the servers to join.
  const wait = (step: Step): Stage => ({ phase: "start", steps: left.length > 0 ? [] : [step] });
  const started = idle.filter((state) => !left.includes(state));
  const joining = started.filter(({ data }) => order.later.includes(data));
  const stages: Stage[] = [
    ...prepare(args, idle, joining),
    {
      phase: "start",
      steps: startSteps(
        ensemble,
        started.filter((state) => !joining.includes(state)),
      ),
    },
    ...planJoining(args, { ensemble, observed, order, joining }),
    ...(driftOf(args, observed).length === 0 ? [] : [wait(joined)]),
    { phase: "start", steps: metrics ? started.map(({ name }) => metricsStep(args, name)) : [] },
    ...serving.flatMap((state) => [
      ...prepare(args, [state]),
      { phase: "start", steps: startSteps(ensemble, [state]) } as const,
      wait({ ...joined, id: `joined after ${state.name}`, host: state.name }),
    ]),
  ];
  return {
    title: `ZooKeeper ${args.version} on ${namesOf(args.hosts).join(", ")} (${ensemble.connectString})`,
    operation: { kind: "install" },
    stages: stages.filter((stage) => stage.steps.length > 0),
  };
}

/**
 * Describes how the servers differ from the arguments, one line for each difference.
 * @param leaveDown whether servers may be down
 */
export function driftOf(args: EnsembleArgs, observed: EnsembleObserved, leaveDown = false): string[] {
  return observed.servers.flatMap((state) => [
    ...(state.mode === "down" && !leaveDown ? [`${state.name}: not running`] : []),
    ...(state.mode === "no quorum" ? [`${state.name}: runs without a quorum`] : []),
    ...(state.mode === "no answer" ? [`${state.name}: runs, and does not answer srvr`] : []),
    ...(state.unpacked ? [] : [`${state.name}: ${homeOf(args)} is missing`]),
    ...differing(args, state).map((file) => `${state.name}: ${file.path} was changed`),
  ]);
}

const LEADER_LAST: readonly ServerState["mode"][] = ["no answer", "follower", "leader", "standalone"];

function serves({ mode }: ServerState): boolean {
  return mode !== "down" && mode !== "no quorum";
}

function differs(args: EnsembleArgs, state: ServerState): boolean {
  return !state.unpacked || differing(args, state).length > 0;
}

interface Joining {
  readonly ensemble: Ensemble;
  readonly observed: EnsembleObserved;
  readonly order: StartOrder;
  /** The servers without data that are to be started. */
  readonly joining: readonly ServerState[];
}

/**
 * Plans the start of the servers without data. Each is configured only right before its start, because once it has a
 * `myid` and an enabled unit, systemd or a reboot could start it at any moment, even after this run is interrupted.
 */
function planJoining(args: EnsembleArgs, { ensemble, observed, order, joining }: Joining): Stage[] {
  if (joining.length === 0) return [];
  const later = order.later.filter((member) => joining.some(({ data }) => data === member));
  const first = [...order.first, ...order.later.filter((member) => !later.includes(member))];
  // A server that is still loading its data takes no part in an election. The start step waits until it answers.
  const loading = observed.servers.filter(({ mode }) => mode === "no answer");
  const planStart = (name: string): Stage[] => {
    const states = joining.filter((state) => state.name === name);
    return [
      configureStage(args, states),
      { phase: "start", steps: [startStep(ensemble, { name }, { withoutData: true })] },
    ];
  };
  return [
    {
      phase: "start",
      steps: startSteps(ensemble, loading).map((step) => ({ ...step, id: `await ${step.host}` })),
    },
    ...planJoins(ensemble, { first, later }, { planStart, timeoutMs: joinTimeoutMs(args) }),
  ];
}

/**
 * Plans the concurrent installation and configuration of servers, which leaves all of them stopped.
 * @param configuredLater the servers that are installed but not yet configured
 */
function prepare(
  args: EnsembleArgs,
  states: readonly ServerState[],
  configuredLater: readonly ServerState[] = [],
): Stage[] {
  const ensemble = ensembleOf("target", args);
  const toUnpack = states.filter((state) => !state.unpacked);
  const toStop = states.filter(({ mode }) => mode !== "down");
  return [
    { phase: "install", steps: toUnpack.map((state) => fetchStep(args, state.name)) },
    { phase: "install", steps: toUnpack.map((state) => unpackStep(args, state.name)) },
    {
      phase: "install",
      steps: toStop.map((state) => stopStep(ensemble, ensemble.server(state.name), { note: state.mode })),
    },
    configureStage(
      args,
      states.filter((state) => !configuredLater.includes(state)),
    ),
  ];
}

function configureStage(args: EnsembleArgs, states: readonly ServerState[]): Stage {
  const toConfigure = states.filter((state) => differing(args, state).length > 0);
  return {
    phase: "install",
    steps: toConfigure.map((state) => configureStep(args, state, differing(args, state))),
  };
}

function startSteps(ensemble: Ensemble, states: readonly ServerState[]): Step[] {
  return states.map((state) => startStep(ensemble, ensemble.server(state.name)));
}

/** Lists the configuration files that are missing or different on the host. */
export function differing(args: EnsembleArgs, state: ServerState): ConfigFile[] {
  return configFiles(args, state.name, state.javaMajor).filter(
    (file) => state.files.get(file.path) !== file.content,
  );
}

/** Allows for an election and a full sync within the ensemble's own limits. */
function joinTimeoutMs(args: EnsembleArgs): number {
  return 30_000 + args.tickTime * (args.initLimit + args.syncLimit);
}
