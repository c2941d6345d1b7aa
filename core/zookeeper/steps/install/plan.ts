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
import { listHostNames } from "../../../arguments/hosts";
import type { Plan, Stage, Step } from "../../../engine/step";
import type { ConfigFile } from "../../config/config-files";
import { renderConfigFiles } from "../../config/config-files";
import type { EnsembleArgs } from "../../config/args";
import { getReleaseDirectory } from "../../config/args";
import { awaitQuorumStep, planEmptyMemberJoins } from "../service/await-quorum";
import { computeStartOrder, type StartOrder } from "../../server/member-data";
import { startStep } from "../service/start";
import { findRunningMembersWithoutData } from "../../server/start-order";
import { stopStep } from "../service/stop";
import type { Ensemble, Server } from "../../server/ensemble";
import { toEnsemble } from "../../server/build-ensemble";
import { configureStep } from "./configure";
import { fetchStep } from "./fetch";
import { checkMetricsStep } from "./check-metrics";
import type { ObservedInstallation, ServerState } from "./observe";
import { unpackStep } from "./unpack";

/**
 * Plans the steps that bring the observed servers to the state that the arguments describe.
 * @param leaveDown whether servers that are down are only prepared, and not started
 */
export function planEnsemble(args: EnsembleArgs, observed: ObservedInstallation, leaveDown = false): Plan {
  const ensemble = toEnsemble("target", args);
  const { metrics } = args;
  const leftDown = leaveDown ? observed.servers.filter(({ mode }) => mode === "down") : [];
  const members = observed.servers.filter((state) => !leftDown.includes(state)).map(({ data }) => data);
  const order = computeStartOrder(members);
  const premature = findRunningMembersWithoutData(order);
  const outdated = observed.servers.filter(
    (state) => state.mode === "down" || needsChange(args, state) || premature.includes(state.data),
  );
  const idle = outdated.filter((state) => !isServing(state));
  const serving = outdated
    .filter(isServing)
    .sort((a, b) => RESTART_ORDER.indexOf(a.mode) - RESTART_ORDER.indexOf(b.mode));
  const joined = awaitQuorumStep(ensemble, ensemble.servers[0] as Server, getJoinTimeoutMs(args));
  // If some servers are left down, the plan does not wait for the servers to join.
  const buildQuorumWaitStage = (step: Step): Stage => ({
    phase: "start",
    steps: leftDown.length > 0 ? [] : [step],
  });
  const started = idle.filter((state) => !leftDown.includes(state));
  const joining = started.filter(({ data }) => order.later.includes(data));
  const stages: Stage[] = [
    ...planInstallAndConfigure(args, idle, joining),
    {
      phase: "start",
      steps: planStarts(
        ensemble,
        started.filter((state) => !joining.includes(state)),
      ),
    },
    ...planEmptyServerStarts(args, { ensemble, observed, order, joining }),
    ...(describeDrift(args, observed).length === 0 ? [] : [buildQuorumWaitStage(joined)]),
    { phase: "start", steps: metrics ? started.map(({ name }) => checkMetricsStep(args, name)) : [] },
    ...serving.flatMap((state) => [
      ...planInstallAndConfigure(args, [state]),
      { phase: "start", steps: planStarts(ensemble, [state]) } as const,
      buildQuorumWaitStage({ ...joined, id: `joined after ${state.name}`, host: state.name }),
    ]),
  ];
  return {
    title: `ZooKeeper ${args.version} on ${listHostNames(args.hosts).join(", ")} (${ensemble.connectString})`,
    operation: { kind: "install" },
    stages: stages.filter((stage) => stage.steps.length > 0),
  };
}

/**
 * Describes how the servers differ from the arguments, one line for each difference.
 * @param leaveDown whether servers may be down
 */
export function describeDrift(
  args: EnsembleArgs,
  observed: ObservedInstallation,
  leaveDown = false,
): string[] {
  return observed.servers.flatMap((state) => [
    ...(state.mode === "down" && !leaveDown ? [`${state.name}: not running`] : []),
    ...(state.mode === "no quorum" ? [`${state.name}: runs without a quorum`] : []),
    ...(state.mode === "no answer" ? [`${state.name}: runs, and does not answer srvr`] : []),
    ...(state.unpacked ? [] : [`${state.name}: ${getReleaseDirectory(args)} is missing`]),
    ...listChangedFiles(args, state).map((file) => `${state.name}: ${file.path} was changed`),
  ]);
}

const RESTART_ORDER: readonly ServerState["mode"][] = ["no answer", "follower", "leader", "standalone"];

function isServing({ mode }: ServerState): boolean {
  return mode !== "down" && mode !== "no quorum";
}

function needsChange(args: EnsembleArgs, state: ServerState): boolean {
  return !state.unpacked || listChangedFiles(args, state).length > 0;
}

interface Joining {
  readonly ensemble: Ensemble;
  readonly observed: ObservedInstallation;
  readonly order: StartOrder;
  /** The servers without data that are to be started. */
  readonly joining: readonly ServerState[];
}

/**
 * Plans the start of the servers without data. Each is configured only right before its start, because once it has a
 * `myid` and an enabled unit, systemd or a reboot could start it at any moment, even after this run is interrupted.
 */
function planEmptyServerStarts(args: EnsembleArgs, { ensemble, observed, order, joining }: Joining): Stage[] {
  if (joining.length === 0) return [];
  const later = order.later.filter((member) => joining.some(({ data }) => data === member));
  const first = [...order.first, ...order.later.filter((member) => !later.includes(member))];
  // Wait for servers that are still loading their data, because they take no part in an election. Their start step
  // waits until they answer.
  const loading = observed.servers.filter(({ mode }) => mode === "no answer");
  const planStart = (name: string): Stage[] => {
    const states = joining.filter((state) => state.name === name);
    return [
      planConfiguration(args, states),
      { phase: "start", steps: [startStep(ensemble, { name }, { withoutData: true })] },
    ];
  };
  return [
    {
      phase: "start",
      steps: planStarts(ensemble, loading).map((step) => ({ ...step, id: `await ${step.host}` })),
    },
    ...planEmptyMemberJoins(ensemble, { first, later }, { planStart, timeoutMs: getJoinTimeoutMs(args) }),
  ];
}

/**
 * Plans the concurrent installation and configuration of servers, which leaves all of them stopped.
 * @param configuredLater the servers that are installed but not yet configured
 */
function planInstallAndConfigure(
  args: EnsembleArgs,
  states: readonly ServerState[],
  configuredLater: readonly ServerState[] = [],
): Stage[] {
  const ensemble = toEnsemble("target", args);
  const toUnpack = states.filter((state) => !state.unpacked);
  const toStop = states.filter(({ mode }) => mode !== "down");
  return [
    { phase: "install", steps: toUnpack.map((state) => fetchStep(args, state.name)) },
    { phase: "install", steps: toUnpack.map((state) => unpackStep(args, state.name)) },
    {
      phase: "install",
      steps: toStop.map((state) => stopStep(ensemble, ensemble.server(state.name), { note: state.mode })),
    },
    planConfiguration(
      args,
      states.filter((state) => !configuredLater.includes(state)),
    ),
  ];
}

function planConfiguration(args: EnsembleArgs, states: readonly ServerState[]): Stage {
  const toConfigure = states.filter((state) => listChangedFiles(args, state).length > 0);
  return {
    phase: "install",
    steps: toConfigure.map((state) => configureStep(args, state, listChangedFiles(args, state))),
  };
}

function planStarts(ensemble: Ensemble, states: readonly ServerState[]): Step[] {
  return states.map((state) => startStep(ensemble, ensemble.server(state.name)));
}

/** Lists the configuration files that are missing or different on the host. */
export function listChangedFiles(args: EnsembleArgs, state: ServerState): ConfigFile[] {
  return renderConfigFiles(args, state.name, state.javaMajor).filter(
    (file) => state.files.get(file.path) !== file.content,
  );
}

/** Returns how long servers may take to join: an election and a full sync within the ensemble's own limits. */
function getJoinTimeoutMs(args: EnsembleArgs): number {
  return 30_000 + args.tickTime * (args.initLimit + args.syncLimit);
}
