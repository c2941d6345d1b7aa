/** Runs random sequences or replays one, and prints the results. */
import { spawnSync } from "node:child_process";
import { formatUnreachedPairs } from "./allowed-pairs";
import { runJob, runJobs, type Sample } from "./jobs";
import { violatesSafety } from "./promises";
import { formatCommand, formatSequence, type Command, type Sequence } from "./sequence";
import { shrinkFailure } from "./shrink";
import { formatViolation, Simulation, STATES, type Failure, type Visit } from "./simulation";

type Print = (line: string) => void;

export interface ExploreOptions extends Sample {
  readonly shrink?: boolean;
  /** Prints every failure when it is found, and in a replay the commands' own output. */
  readonly verbose?: boolean;
}

/** @returns the number of violations, in which each distinct failure counts once for each sequence that shows it */
export async function explore({ shrink, verbose, ...sample }: ExploreOptions, print: Print): Promise<number> {
  if (!sample.grids) print(`seed ${sample.seed}`);
  let sequences = 0;
  const visits: Visit[] = [];
  const groups = new Map<string, { first: number; failures: Failure[] }>();
  await runJobs(sample, ({ number, ...result }) => {
    sequences++;
    visits.push(...result.visits);
    for (const failure of result.failures) {
      const title = formatViolation(failure);
      if (verbose || !groups.has(title))
        print(`sequence ${number}: ${title}\n  ${formatSequence(failure.sequence)}`);
      const { first = number, failures = [] } = groups.get(title) ?? {};
      groups.set(title, { first: Math.min(first, number), failures: [...failures, failure] });
    }
  });
  print(`\n${formatCoverage(visits)}\n\n${formatUnreachedPairs(visits)}`);
  let violations = 0;
  for (const title of [...groups.keys()].sort()) {
    const { first, failures } = groups.get(title)!;
    const shortest = failures.toSorted((a, b) => a.sequence.commands.length - b.sequence.commands.length)[0]!;
    print(`\n${title} (in ${failures.length} of the sequences, first in number ${first})`);
    print(formatFailure(shrink ? await shrinkFailure(shortest) : shortest));
    violations += failures.length;
  }
  const unsafe = [...groups.values()].flatMap(({ failures }) => failures).filter(violatesSafety);
  print(`\nsafety violations: ${unsafe.length}\n${sequences} sequences, ${violations} violations`);
  return violations;
}

/**
 * Runs random sequences until one shows a violation that it does not show without the mutant.
 * @param original the path of the bundle without the mutant
 * @returns whether the mutant was found
 */
export async function searchForMutant(
  original: string,
  options: ExploreOptions,
  print: Print,
): Promise<boolean> {
  print(`seed ${options.seed}`);
  const unrelated = new Set<string>();
  let sequences = 0;
  for await (const { failures } of runJob(options, 0)) {
    sequences++;
    for (const failure of failures) {
      const title = formatViolation(failure);
      if (unrelated.has(title)) continue;
      if (listReplayLines(original, failure.sequence).includes(title)) {
        print(
          `sequence ${sequences}, also without the mutant: ${title}\n  ${formatSequence(failure.sequence)}`,
        );
        unrelated.add(title);
        continue;
      }
      print(`\n${title}\n${formatFailure(options.shrink ? await shrinkFailure(failure) : failure)}`);
      print(`\nmutant found after ${sequences} sequences`);
      return true;
    }
  }
  print(`\nmutant NOT FOUND in ${sequences} sequences`);
  return false;
}

function listReplayLines(bundle: string, sequence: Sequence): string[] {
  const args = [...process.execArgv, bundle, "--replay", formatSequence(sequence)];
  const { stdout, stderr } = spawnSync(process.execPath, args, { encoding: "utf8" });
  if (!stdout.endsWith(" violations\n")) throw new Error(`the replay has not finished: ${stderr}`);
  return stdout.split("\n");
}

/** @returns the number of violations */
export async function replay(
  { topology, commands }: Sequence,
  { shrink, verbose }: Partial<ExploreOptions>,
  print: Print,
): Promise<number> {
  const simulation = new Simulation(topology, { trace: print });
  if (verbose) simulation.driver.log = (text) => print(text.replace(/^/gm, "    "));
  for (const command of commands) {
    await simulation.run(command);
    if (command.interruption && !simulation.commands.at(-1)?.interruption)
      print(`warning: the point "${command.interruption.point}" was not reached`);
  }
  for (const failure of simulation.failures)
    print(`\n${formatViolation(failure)}\n${formatFailure(shrink ? await shrinkFailure(failure) : failure)}`);
  print(`\n1 sequences, ${simulation.failures.length} violations`);
  return simulation.failures.length;
}

function formatFailure({ sequence, details }: Failure): string {
  return [
    ...sequence.commands.map((command, index) => `  ${index + 1}. ${formatCommand(command)}`),
    ...(details ? [details.trimEnd().replace(/^/gm, "  | ")] : []),
    `  npm run explore -- --replay '${formatSequence(sequence)}'`,
  ].join("\n");
}

function formatCoverage(visits: readonly Visit[]): string {
  const rows = new Map<string, Visit[]>();
  for (const visit of visits)
    for (const operation of listOperations(visit.command)) rows.getOrInsert(operation, []).push(visit);
  const formatRow = (label: string, cells: readonly string[]) =>
    label.padEnd(28) + cells.map((cell) => cell.padStart(12)).join("");
  const formatCell = (tried: readonly Visit[]) =>
    tried.length === 0 ? "-" : `${tried.filter(({ end }) => end === "succeeded").length}/${tried.length}`;
  return [
    formatRow("succeeded/tried", STATES),
    ...[...rows.keys()].sort().map((operation) =>
      formatRow(
        operation,
        STATES.map((state) => formatCell(rows.get(operation)!.filter((visit) => visit.state === state))),
      ),
    ),
  ].join("\n");
}

/** Names the rows of the coverage table in which a command counts. */
function listOperations({ name, args, interruption }: Command): string[] {
  const edits = name === "up" ? args.map((arg) => `up ${arg.replace(/=.*\d.*/, "")}`) : [];
  return [...(edits.length > 0 ? edits : [name]), ...(interruption ? [`@ ${interruption.event.name}`] : [])];
}
