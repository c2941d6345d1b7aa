/** Shortens a failing sequence until no command, interruption, argument or unusual dimension can be left out. */
import { DEFAULT_TOPOLOGY, isEvent, listUnusualDimensions, type Command, type Sequence } from "./sequence";
import { createSimulator, formatViolation, type Failure } from "./simulation";

export async function shrinkFailure(failure: Failure): Promise<Failure> {
  const simulate = createSimulator({ property: failure.property });
  let shortest = failure;
  // After a success, the search continues at the same position, and ends after a whole round without one.
  for (let position = 0, misses = 0; ;) {
    const candidates = listSimplerSequences(shortest.sequence);
    if (misses >= candidates.length) return shortest;
    const { failures } = await simulate(candidates[position % candidates.length]!);
    const same = failures.find((other) => formatViolation(other) === formatViolation(failure));
    if (same) [shortest, misses] = [same, 0];
    else [position, misses] = [position + 1, misses + 1];
  }
}

/** Late commands come first, because the simulator does not repeat the commands before a change. */
function listSimplerSequences({ topology, commands }: Sequence): Sequence[] {
  const edited = [
    ...commands.map((_, index) => commands.toSpliced(index, 1)).reverse(),
    ...commands.flatMap((command, index) =>
      listSimplerCommands(command).map((simpler) => commands.toSpliced(index, 1, ...simpler)),
    ),
  ];
  return [
    ...edited.map((simpler) => ({ topology, commands: simpler })),
    ...listUnusualDimensions(topology).map((key) => ({
      topology: { ...topology, [key]: DEFAULT_TOPOLOGY[key] },
      commands,
    })),
  ];
}

function listSimplerCommands(command: Command): Command[][] {
  const { interruption, ...plain } = command;
  const { name, args } = command;
  const hasSpareArgs = isEvent(command) ? args.length > 1 : name !== "recover";
  return [
    ...(interruption ? [[plain]] : []),
    ...(interruption && interruption.event.name !== "kill" ? [[plain, interruption.event]] : []),
    ...(hasSpareArgs ? args.map((_, index) => [{ ...command, args: args.toSpliced(index, 1) }]) : []),
  ];
}
