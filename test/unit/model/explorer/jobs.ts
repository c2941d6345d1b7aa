/** Runs the random sequences of a seed, in one thread or several. A sequence depends only on the seed and its number. */
import { once } from "node:events";
import { parentPort, Worker, workerData } from "node:worker_threads";
import { runHarshSequence, runRandomSequence } from "./generate";
import { GRIDS, runGrid } from "./grids";
import { createSimulator, type Simulation } from "./simulation";

/** Consecutive sequences share a topology, so that their common openings run only once. */
const SEQUENCES_PER_TOPOLOGY = 8;

export interface Sample {
  readonly seed: number;
  readonly sequences: number;
  /** No sequence begins after this time. @default no limit */
  readonly minutes?: number;
  readonly jobs: number;
  /** @default false */
  readonly nearPastBugs?: boolean;
  /** @default false */
  readonly harsh?: boolean;
  /** The names of the grids that run instead of random sequences, or true for all. @default none */
  readonly grids?: true | readonly string[];
}

interface SequenceResult extends Pick<Simulation, "visits" | "failures"> {
  readonly number: number;
}

/** The calling thread is the first job. The others run the same program, which must call {@link runWorkerJob}. */
export async function runJobs(sample: Sample, receive: (result: SequenceResult) => void): Promise<void> {
  const exits = Array.from({ length: sample.jobs - 1 }, (_, index) => {
    const worker = new Worker(process.argv[1]!, { workerData: { sample, job: index + 1 } });
    return once(worker.on("message", receive), "exit");
  });
  for await (const result of runJob(sample, 0)) receive(result);
  for (const [code] of await Promise.all(exits))
    if (code !== 0) throw new Error(`a job has exited with ${code}`);
}

export async function runWorkerJob(): Promise<void> {
  const { sample, job } = workerData as { sample: Sample; job: number };
  for await (const result of runJob(sample, job)) parentPort!.postMessage(result);
}

export async function* runJob(
  { seed, sequences, minutes = Infinity, jobs, nearPastBugs, harsh, grids }: Sample,
  job: number,
): AsyncGenerator<SequenceResult> {
  if (grids)
    return yield* runGrids(
      (grids === true ? Object.keys(GRIDS) : grids).filter((_, index) => index % jobs === job),
    );
  const simulate = createSimulator();
  const runSequence = harsh ? runHarshSequence : runRandomSequence;
  // Unlike `performance.now()`, the uptime is not virtual.
  for (let number = 1; number <= sequences && process.uptime() < minutes * 60; number++) {
    const batch = Math.floor((number - 1) / SEQUENCES_PER_TOPOLOGY);
    if (batch % jobs !== job) continue;
    const { visits, failures } = await runSequence(`${seed}/${number}`, simulate, {
      batchSeed: `${seed}/${batch}`,
      nearPastBugs,
    });
    yield { number, visits, failures };
  }
}

async function* runGrids(names: readonly string[]): AsyncGenerator<SequenceResult, void> {
  let number = 0;
  for (const name of names)
    for await (const { visits, failures } of runGrid(GRIDS[name]!))
      yield { number: ++number, visits, failures };
}
