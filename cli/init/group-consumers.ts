/** Decides which of the recognized processes form one consumer. Pure. */
import type { RecognizedConsumer } from "../../core/consumers/driver";
import { groupBy } from "../../core/engine/group-by";

interface RecognizedProcess {
  readonly recognized: RecognizedConsumer;
}

/**
 * Groups processes that have the same arguments and belong to the same cluster (see {@link RecognizedConsumer.cluster}).
 * Groups and their members keep the order of `processes`.
 */
export function groupConsumers<Process extends RecognizedProcess>(
  processes: readonly Process[],
): Process[][] {
  const getKey = ({ recognized: { cluster, tool: _tool, ...settings } }: Process) =>
    JSON.stringify([settings, cluster?.id]);
  return groupBy(processes, getKey).flatMap(splitByLinks);
}

/**
 * Gives each group a unique name, and resolves its `after` to the names of other groups. A group follows the groups
 * that it comes after.
 */
export function nameConsumerGroups<Process extends RecognizedProcess>(
  groups: readonly (readonly Process[])[],
) {
  const countDependencies = ({ after = [] }: RecognizedConsumer) => after.length;
  const sorted = groups
    .flatMap((group) => (group[0] ? { group, recognized: group[0].recognized } : []))
    .sort((a, b) => countDependencies(a.recognized) - countDependencies(b.recognized));
  const proposed = sorted.map(({ recognized }) => recognized.name ?? (recognized.args["kind"] as string));
  const names = proposed.map((name, index) =>
    proposed.indexOf(name) === index ? name : `${name}-${index + 1}`,
  );
  return sorted.map(({ group, recognized }, index) => ({
    group,
    recognized,
    name: names[index] as string,
    after: names.filter((_, other) => recognized.after?.includes(proposed[other] as string)),
  }));
}

/**
 * Splits the processes into groups that share cluster links, directly or indirectly. A process without links joins the
 * first group.
 */
function splitByLinks<Process extends RecognizedProcess>(processes: readonly Process[]): Process[][] {
  const getLinks = (process: Process) => process.recognized.cluster?.links ?? [];
  let components: Set<string>[] = [];
  for (const links of processes.map(getLinks)) {
    const touched = components.filter((component) => links.some((link) => component.has(link)));
    const merged = new Set([...links, ...touched.flatMap((component) => [...component])]);
    components = [...components.filter((component) => !touched.includes(component)), merged];
  }
  const firstLink = processes.flatMap(getLinks)[0];
  return groupBy(processes, (process) => {
    const deciding = getLinks(process)[0] ?? firstLink;
    return components.find((component) => deciding !== undefined && component.has(deciding));
  });
}
