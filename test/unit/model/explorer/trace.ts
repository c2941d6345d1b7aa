/** Records what the model observes after each command, for `test/e2e/lifecycle/` to compare with real servers. */
import type { ActiveSide } from "../../../../core/engine/operation";
import type { Level } from "../../../../core/zookeeper/observation/verify-serving";
import { isServing, SIDES, type Cluster } from "../cluster";
import { listErrorCodes } from "./driver";
import { runRandomSequence } from "./generate";
import { formatSequence, type Command, type Sequence, type Topology } from "./sequence";
import { createSimulator, formatViolation, Simulation, toInterrupter } from "./simulation";
import { countServedWrites, findOpenServer } from "./truth";

type EnsembleView = "closed" | "lacks a write" | "has every write";

/** What clients find on each ensemble, and whether the consumer's writers are paused. */
export type ClientView = Record<ActiveSide, EnsembleView> & { readonly areWritersPaused: boolean };

export interface TraceStep {
  readonly command: Command;
  /** `succeeded`, `failed`, `killed`, or `refused` by the preview. */
  readonly end: string;
  readonly codes: readonly string[];
  /** The machines whose servers are part of a quorum, even behind a closed port. */
  readonly serving: readonly string[];
  readonly leaders: readonly string[];
  readonly clients: ClientView;
  /** Absent while the state lacks the migration: `status` then reads the stack file, which only the lab has. */
  readonly status?: Level;
  /** The model only pretends that a standby keeps running, so its `status` warns that the standby has stopped. */
  readonly isStandbyRunning: boolean;
  /** The stack's output. Present only after a successful `up`, because Pulumi keeps the old outputs otherwise. */
  readonly activeSide?: ActiveSide;
}

export interface Trace {
  readonly text: string;
  readonly topology: Topology;
  /** A `recover` appears as the commands that it has chosen. */
  readonly steps: readonly TraceStep[];
  readonly violations: readonly string[];
}

/** @returns 0, because violations are part of the traces */
export async function printTraces(options: {
  seed: number;
  sequences: number;
  replay?: Sequence;
}): Promise<number> {
  const { seed, sequences, replay } = options;
  const simulate = createSimulator();
  for (let number = 1; number <= (replay ? 1 : sequences); number++) {
    const finished = await (replay ? simulate(replay) : runRandomSequence(`${seed}/${number}`, simulate));
    console.log(JSON.stringify(await recordTrace(finished)));
  }
  return 0;
}

/** Replays a finished simulation to observe the hosts after each command, including those that `recover` chose. */
async function recordTrace(finished: Simulation): Promise<Trace> {
  const { topology, visits, failures } = finished;
  const simulation = new Simulation(topology);
  const steps: TraceStep[] = [];
  for (const { command, end } of visits) {
    const { preview, outcome } = await simulation.perform(command, toInterrupter(command));
    const { driver } = simulation;
    const { cluster } = driver;
    const status = await driver.copy().status();
    steps.push({
      command,
      end,
      codes: listErrorCodes((outcome ?? preview)?.error ?? ""),
      serving: cluster.servers.filter(isServing).map(({ name }) => name),
      leaders: SIDES.flatMap((side) => cluster.leaders[side] ?? []),
      clients: {
        source: viewEnsemble(cluster, "source"),
        target: viewEnsemble(cluster, "target"),
        areWritersPaused: cluster.consumer.areWritersPaused,
      },
      status: status.isRecorded || status.standsAlone ? status.level : undefined,
      isStandbyRunning: driver.runningStandby !== undefined,
      activeSide: command.name === "up" && end === "succeeded" ? await driver.readActiveSide() : undefined,
    });
  }
  return { text: formatSequence(finished), topology, steps, violations: failures.map(formatViolation) };
}

function viewEnsemble(cluster: Cluster, side: ActiveSide): EnsembleView {
  if (!findOpenServer(cluster, side)) return "closed";
  return countServedWrites(cluster, side) === cluster.acknowledged ? "has every write" : "lacks a write";
}
