/** For `init`: chooses the `jvm` setting of an ensemble that is to be installed, which has its heap and its Java. */
import type { PlainObject } from "../../core/configuration/connections";
import { estimateHeapMebibytes } from "../../core/migration/preflight/check-move";
import type { EnsembleArgs } from "../../core/zookeeper/config/args";
import { countZnodes } from "../../core/zookeeper/observation/observe";
import { parseHeapKiB } from "../../core/zookeeper/steps/install/check-host";
import type { HostFacts } from "../../core/zookeeper/steps/install/preflight";
import type { Source } from "./source";
import { NO_CHOICE, type TargetChoice } from "./target-choice";

/** A host is small if its memory is less than this many default heaps. */
const SMALL_HOST_HEAPS = 1.2;
const MAX_HEAP_SHARE_OF_MEMORY = 0.8;

/** The heap and Java's home are one choice, because `mergeChoices` would let one `jvm` map replace the other. */
export function chooseJvm(
  source: Pick<Source, "facts">,
  defaults: EnsembleArgs,
  hosts: readonly HostFacts[],
): TargetChoice {
  const heap = chooseHeap(source, defaults, hosts);
  // Java's home is written down, so that the servers keep their Java if another is installed later.
  const javaHome = findCommonJavaHome(hosts);
  if (javaHome === undefined) return heap;
  const heapSettings = heap.settings["jvm"] as PlainObject | undefined;
  return {
    settings: { jvm: { ...heapSettings, javaHome } },
    notes: [...heap.notes, `javaHome ${javaHome}, as in a login shell`],
  };
}

/**
 * Chooses the default heap, or half of the memory on a small host. If the tree needs more, the heap is twice the tree's
 * size, up to four fifths of the memory.
 */
export function chooseHeap(
  { facts: sourceFacts }: Pick<Source, "facts">,
  defaults: EnsembleArgs,
  hosts: readonly HostFacts[],
): TargetChoice {
  const memoryMiB = Math.min(...hosts.map(({ seen }) => seen?.memoryKiB ?? Infinity)) / 1024;
  const defaultMiB = parseHeapKiB(defaults.jvm.maxHeap) / 1024;
  const snapshots = sourceFacts.servers.flatMap(({ seen }) => seen?.snapshots ?? []);
  const bytes = Math.max(0, ...snapshots.map((snapshot) => snapshot.bytes));
  const treeMiB = estimateHeapMebibytes({ znodes: countZnodes(sourceFacts), bytes });
  const usualMiB = memoryMiB < SMALL_HOST_HEAPS * defaultMiB ? memoryMiB / 2 : defaultMiB;
  const neededMiB = Math.min(2 * treeMiB, MAX_HEAP_SHARE_OF_MEMORY * memoryMiB);
  const heapMiB = Math.floor(Math.max(usualMiB, neededMiB));
  if (heapMiB === defaultMiB) return NO_CHOICE;
  return {
    settings: { jvm: { initialHeap: `${heapMiB}m`, maxHeap: `${heapMiB}m` } },
    notes: [
      `a heap of ${heapMiB} MiB, for a tree of about ${treeMiB} MiB and ${Math.floor(memoryMiB)} MiB of memory`,
    ],
  };
}

/** Returns the Java home of a login shell, if that is the same on all hosts. */
function findCommonJavaHome(hosts: readonly HostFacts[]): string | undefined {
  const [javaHome, ...differentHomes] = new Set(hosts.map(({ seen }) => seen?.profileJavaHome));
  return differentHomes.length === 0 ? javaHome : undefined;
}
