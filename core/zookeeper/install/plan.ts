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
import { connectStringOf, homeOf } from "../args";
import { joinedStep } from "../service/joined";
import { startStep } from "../service/start";
import { stopStep } from "../service/stop";
import type { Server, Side } from "../side";
import { sideOfManaged } from "../side";
import { configureStep } from "./configure";
import { fetchStep } from "./fetch";
import { metricsStep } from "./metrics";
import type { EnsembleObserved, ServerState } from "./observe";
import { unpackStep } from "./unpack";

/** @param leaveDown whether servers that are down are only prepared, and not started */
export function planEnsemble(desired: EnsembleArgs, observed: EnsembleObserved, leaveDown = false): Plan {
  const side = sideOfManaged(desired);
  const { metrics } = desired;
  const left = leaveDown ? observed.servers.filter(({ mode }) => mode === "down") : [];
  const wrong = observed.servers.filter((state) => state.mode === "down" || differs(desired, state));
  const idle = wrong.filter((state) => !serves(state));
  const serving = wrong
    .filter(serves)
    .sort((a, b) => LEADER_LAST.indexOf(a.mode) - LEADER_LAST.indexOf(b.mode));
  const joined = joinedStep(side, side.servers[0] as Server, joinTimeoutMs(desired));
  // If some servers are left down, we do not wait for all to join.
  const wait = (step: Step): Stage => ({ phase: "start", steps: left.length > 0 ? [] : [step] });
  const started = idle.filter((state) => !left.includes(state));
  const stages: Stage[] = [
    ...prepare(desired, side, idle),
    { phase: "start", steps: startSteps(side, started) },
    ...(driftOf(desired, observed).length === 0 ? [] : [wait(joined)]),
    { phase: "start", steps: metrics ? started.map(({ name }) => metricsStep(name, metrics.port)) : [] },
    ...serving.flatMap((state) => [
      ...prepare(desired, side, [state]),
      { phase: "start", steps: startSteps(side, [state]) } as const,
      wait({ ...joined, id: `joined after ${state.name}`, host: state.name }),
    ]),
  ];
  return {
    title: `ZooKeeper ${desired.version} on ${namesOf(desired.hosts).join(", ")} (${connectStringOf(desired)})`,
    operation: { kind: "install" },
    stages: stages.filter((stage) => stage.steps.length > 0),
  };
}

/**
 * Says how the servers differ from what is wanted. Empty if they do not.
 * @param leaveDown whether servers may be down
 */
export function driftOf(desired: EnsembleArgs, observed: EnsembleObserved, leaveDown = false): string[] {
  return observed.servers.flatMap((state) => [
    ...(state.mode === "down" && !leaveDown ? [`${state.name}: not running`] : []),
    ...(state.mode === "no quorum" ? [`${state.name}: runs without a quorum`] : []),
    ...(state.mode === "no answer" ? [`${state.name}: runs, and does not answer srvr`] : []),
    ...(state.unpacked ? [] : [`${state.name}: ${homeOf(desired)} is missing`]),
    ...differing(desired, state).map((file) => `${state.name}: ${file.path} was changed`),
  ]);
}

const LEADER_LAST: readonly ServerState["mode"][] = ["no answer", "follower", "leader", "standalone"];

function serves({ mode }: ServerState): boolean {
  return mode !== "down" && mode !== "no quorum";
}

function differs(desired: EnsembleArgs, state: ServerState): boolean {
  return !state.unpacked || differing(desired, state).length > 0;
}

/** Installs and configures the servers side by side. Afterwards none of them runs. */
function prepare(desired: EnsembleArgs, side: Side, states: readonly ServerState[]): Stage[] {
  const toUnpack = states.filter((state) => !state.unpacked);
  const toStop = states.filter(({ mode }) => mode !== "down");
  const toConfigure = states.filter((state) => differing(desired, state).length > 0);
  return [
    { phase: "install", steps: toUnpack.map((state) => fetchStep(desired, state.name)) },
    { phase: "install", steps: toUnpack.map((state) => unpackStep(desired, state.name)) },
    {
      phase: "install",
      steps: toStop.map((state) => stopStep(side, serverOf(side, state), { says: `stop (${state.mode})` })),
    },
    {
      phase: "install",
      steps: toConfigure.map((state) => configureStep(desired, state.name, differing(desired, state))),
    },
  ];
}

function startSteps(side: Side, states: readonly ServerState[]): Step[] {
  return states.map((state) => startStep(side, serverOf(side, state)));
}

/** Files that are missing or different on the host. */
export function differing(desired: EnsembleArgs, state: ServerState): ConfigFile[] {
  return configFiles(desired, state.name, state.javaMajor).filter(
    (file) => state.files.get(file.path) !== file.content,
  );
}

/** Long enough for an election and a full sync, with the ensemble's own limits. */
function joinTimeoutMs(desired: EnsembleArgs): number {
  return 30_000 + desired.tickTime * (desired.initLimit + desired.syncLimit);
}

function serverOf(side: Side, { name }: ServerState): Server {
  return side.servers.find((one) => one.name === name) as Server;
}
