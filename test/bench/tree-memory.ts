/**
 * A process that only copies `/memory` from one ensemble to another, and reports its own peak memory. tree.ts starts
 * it, because the peak of the process that created the tree would include that work.
 */
import { copyTree, formatTreeProgress } from "../../core/zookeeper/tree";
import { createNamespaceFromAddresses } from "./tree-seed";

export interface MemoryReport {
  readonly znodes: number;
  readonly seconds: number;
  /** Peak resident set size from the kernel, including all of Node and the on-the-fly TypeScript compiler. */
  readonly peakMb: number;
}

async function measureCopy(old: string, fresh: string): Promise<MemoryReport> {
  let progressCalls = 0;
  const { created, seconds } = await copyTree({
    source: createNamespaceFromAddresses("old", old.split(",")),
    target: createNamespaceFromAddresses("new", fresh.split(",")),
    roots: ["/memory"],
    options: {
      progress: (progress) => {
        if (++progressCalls % 10 === 0) console.log(`  ${formatTreeProgress(progress)}`);
      },
    },
  });
  return { znodes: created, seconds, peakMb: Math.round(process.resourceUsage().maxRSS / 1024) };
}

void measureCopy(process.argv[2] ?? "", process.argv[3] ?? "").then(
  (done) => process.send?.(done, () => process.exit(0)),
  (error: unknown) => {
    console.error(error);
    process.exit(1);
  },
);
