/** Lets fast-check leave out the commands, interruptions, arguments and dimensions that a failure does not need. */
import { assert, boolean, property, tuple } from "fast-check";
import { DEFAULT_TOPOLOGY, isEvent, listUnusualDimensions, type Sequence } from "./sequence";
import { createSimulator, formatViolation, type Failure } from "./simulation";

export async function shrinkFailure(failure: Failure): Promise<Failure> {
  const simulate = createSimulator({ property: failure.property });
  const parts = listParts(failure.sequence);
  let shortest = failure;
  const passes = property(tuple(...parts.map(() => boolean())), async (kept) => {
    const { failures } = await simulate(selectParts(failure.sequence, (part) => kept[parts.indexOf(part)]!));
    const same = failures.find((other) => formatViolation(other) === formatViolation(failure));
    shortest = same ?? shortest;
    return !same;
  });
  // The default plugin would throw the failure, which is expected here.
  await assert(passes, { examples: [[parts.map(() => true)]], numRuns: 1, noDefaultPlugins: true });
  return shortest;
}

/** Late commands come first, because the simulator does not repeat the commands before a change. */
function listParts({ topology, commands }: Sequence): string[] {
  return [
    ...commands.map((_, index) => `${index}`).reverse(),
    ...commands.flatMap(({ args }, index) => ["@", ...args].map((word) => `${index} ${word}`)),
    ...listUnusualDimensions(topology),
  ];
}

function selectParts({ topology, commands }: Sequence, isKept: (part: string) => boolean): Sequence {
  const dimensions = listUnusualDimensions(topology).filter(isKept);
  return {
    topology: { ...DEFAULT_TOPOLOGY, ...Object.fromEntries(dimensions.map((key) => [key, topology[key]])) },
    commands: commands.flatMap((command, index) => {
      const { name, interruption } = command;
      const args = command.args.filter((arg) => name === "recover" || isKept(`${index} ${arg}`));
      if (!isKept(`${index}`) || (isEvent(command) && args.length === 0)) return [];
      return { name, args, interruption: isKept(`${index} @`) ? interruption : undefined };
    }),
  };
}
