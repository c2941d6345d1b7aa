/**
 * Plans the installation of an ensemble, and every later change of it.
 *
 * Servers that are down, or run without a quorum, are prepared side by side and started together. Then we wait for all
 * servers. If one cannot join, for example because of an argument that an earlier run applied to it alone, the change
 * stops there while the others still serve.
 *
 * After that, we change the servers that serve, one at a time: followers first, the leader last. Each one must be
 * synced before we touch the next, so there is always a quorum. A server that is already as it should be is left alone.
 *
 * Pure: facts come from `observe.ts`, steps are run by `engine/execute.ts`.
 */
import { namesOf } from "../../arguments/hosts";
import type { Plan, Stage, Step } from "../../engine/step";
import type { ConfigFile } from "../config-files";
import { configFiles } from "../config-files";
import type { EnsembleArgs } from "../args";
import { homeOf } from "../args";
import { joinedStep } from "../service/joined";
import { startStep } from "../service/start";
import { stopStep } from "../service/stop";
import type { Ensemble, Server } from "../ensemble";
import { ensembleOf } from "../ensemble-of";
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
  const wrong = observed.servers.filter((state) => state.mode === "down" || differs(args, state));
  const idle = wrong.filter((state) => !serves(state));
  const serving = wrong
    .filter(serves)
    .sort((a, b) => LEADER_LAST.indexOf(a.mode) - LEADER_LAST.indexOf(b.mode));
  const joined = joinedStep(ensemble, ensemble.servers[0] as Server, joinTimeoutMs(args));
  // If some servers are left down, we do not wait for all to join.
  const wait = (step: Step): Stage => ({ phase: "start", steps: left.length > 0 ? [] : [step] });
  const started = idle.filter((state) => !left.includes(state));
  const stages: Stage[] = [
    ...prepare(args, ensemble, idle),
    { phase: "start", steps: startSteps(ensemble, started) },
    ...(driftOf(args, observed).length === 0 ? [] : [wait(joined)]),
    { phase: "start", steps: metrics ? started.map(({ name }) => metricsStep(args, name)) : [] },
    ...serving.flatMap((state) => [
      ...prepare(args, ensemble, [state]),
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
 * Says how the servers differ from what is wanted. Empty if they do not.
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

/** Installs and configures the servers side by side. Afterwards none of them runs. */
function prepare(args: EnsembleArgs, ensemble: Ensemble, states: readonly ServerState[]): Stage[] {
  const toUnpack = states.filter((state) => !state.unpacked);
  const toStop = states.filter(({ mode }) => mode !== "down");
  const toConfigure = states.filter((state) => differing(args, state).length > 0);
  return [
    { phase: "install", steps: toUnpack.map((state) => fetchStep(args, state.name)) },
    { phase: "install", steps: toUnpack.map((state) => unpackStep(args, state.name)) },
    {
      phase: "install",
      steps: toStop.map((state) => stopStep(ensemble, ensemble.server(state.name), { note: state.mode })),
    },
    {
      phase: "install",
      steps: toConfigure.map((state) => configureStep(args, state, differing(args, state))),
    },
  ];
}

function startSteps(ensemble: Ensemble, states: readonly ServerState[]): Step[] {
  return states.map((state) => startStep(ensemble, ensemble.server(state.name)));
}

/** Files that are missing or different on the host. */
export function differing(args: EnsembleArgs, state: ServerState): ConfigFile[] {
  return configFiles(args, state.name, state.javaMajor).filter(
    (file) => state.files.get(file.path) !== file.content,
  );
}

/** Long enough for an election and a full sync, with the ensemble's own limits. */
function joinTimeoutMs(args: EnsembleArgs): number {
  return 30_000 + args.tickTime * (args.initLimit + args.syncLimit);
}
