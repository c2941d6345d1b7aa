/**
 * Reads from the journal when the user's commands have paused and resumed a consumer's writers. A move pauses them. They are
 * resumed by that move, by its undo, or by a repointing, which may follow a later move.
 */
import { z } from "zod";
import type { Entry, Run } from "../journal";
import { listSteps, type Plan, type Step } from "../step";

/** The params of a step that runs such a command. `index` counts the commands of its list in the order in which they run. */
const commandSchema = z.object({
  consumer: z.string(),
  list: z.enum(["pause", "resume"]),
  index: z.int().min(0),
});

export interface WriterCommand {
  readonly consumer: string;
  readonly command: "pause" | "resume";
  readonly index: number;
}

/** Returns undefined unless the step pauses or resumes writers. */
export function readWriterCommand({ params }: Step): WriterCommand | undefined {
  // A fleet's plan has thousands of steps, which need not be parsed.
  if (params["list"] === undefined) return undefined;
  const parsed = commandSchema.safeParse(params).data;
  return parsed && { consumer: parsed.consumer, command: parsed.list, index: parsed.index };
}

export function listWriterSteps(
  plan: Pick<Plan, "stages">,
  consumer: string,
  command: WriterCommand["command"],
): Step[] {
  return listSteps(plan).filter((step) => {
    const found = readWriterCommand(step);
    return found?.consumer === consumer && found.command === command;
  });
}

export interface WriterEntry extends WriterCommand {
  readonly entry: Entry;
}

/** Lists the run's entries about the commands that pause and resume this consumer's writers, in order. */
export function listWriterEntries({ plan, entries }: Run, consumer: string): WriterEntry[] {
  const commandsByStep = new Map(listSteps(plan).map((step) => [step.id, readWriterCommand(step)]));
  return entries.flatMap((entry) => {
    const command = "step" in entry ? commandsByStep.get(entry.step) : undefined;
    return command?.consumer === consumer ? [{ ...command, entry }] : [];
  });
}

/** Returns when the writers' latest resume command ended, unless a move has finished since without one. */
export function findWritersResumedTime(runs: readonly Run[], consumer: string): string | undefined {
  const lastMove = runs.findLastIndex(
    ({ plan, outcome }) => plan.operation.kind === "move" && outcome === "done",
  );
  return runs
    .slice(Math.max(0, lastMove))
    .flatMap((run) => listWriterEntries(run, consumer))
    .findLast(({ command, entry }) => command === "resume" && entry.event === "done")?.entry.at;
}
