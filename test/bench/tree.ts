/**
 * `npm run bench -- tree`: how fast a subtree is copied between two ensembles of three servers, compared with two
 * rates:
 *
 * - How fast the same client writes the same znodes into the same ensemble with bare multis. The difference is the cost
 *   of reading, ACLs and order. The two measurements alternate, because servers get faster as their code is compiled.
 * - How fast an existing tool, zk-shell's `cp`, copies a thousand of the same znodes.
 *
 * If the servers' own work uses all cores, no client can reach the first rate. So the copy is judged by what a client
 * without any cost of its own would reach, computed from the servers' processor time.
 *
 * Memory is measured last, in a separate process that only copies.
 */
import { fork } from "node:child_process";
import { once } from "node:events";
import { Command } from "commander";
import { MigrationError } from "../../core/engine/errors";
import { compareTrees, copyTree, type Namespace } from "../../core/zookeeper/tree";
import { startEnsemble, type Ensemble } from "./ensemble";
import type { MemoryReport } from "./tree-memory";
import { toNamespace, seedTree, type TreeShape } from "./tree-seed";
import { installZkShell, timeZkShellCopy } from "./zk-shell";
import { median, parseWholeNumber, printVerdict } from "./measurements";

const DATA_BYTES = 100;
const ROUNDS = 5;
const SHELL_ZNODES = 1_000;
/** The minimum rate, as a share of the rate of an ideal client that uses no CPU. */
const MIN_SHARE_OF_IDEAL_RATE = 0.7;
const MIN_SPEEDUP_OVER_SHELL = 20;
const MAX_PEAK_MB = 300;

interface TreeBenchOptions {
  readonly znodes: number;
  readonly memoryZnodes: number;
}

export function createTreeCommand(): Command {
  return new Command("tree")
    .description("copy of a subtree: rate against bare multis and zk-shell, and memory at a million znodes")
    .option("--znodes <n>", "znodes of the copy that is timed", parseWholeNumber, 100_000)
    .option(
      "--memory-znodes <n>",
      "znodes of the copy whose memory is measured; 0 leaves it out",
      parseWholeNumber,
      1_000_000,
    )
    .action(benchTree);
}

async function benchTree({ znodes, memoryZnodes }: TreeBenchOptions): Promise<void> {
  console.log(
    "Two ensembles of three 3.7.1 servers on loopback, fsync on; they and the client share this machine.",
  );
  const shell = await installZkShell();
  const old = await startEnsemble("old");
  try {
    const fresh = await startEnsemble("new");
    try {
      const verdicts = await benchCopyRates(old, fresh, znodes, shell);
      if (memoryZnodes > 0) verdicts.push(await checkCopyPeakMemory(old, fresh, memoryZnodes));
      if (verdicts.includes(false)) process.exitCode = 1;
    } finally {
      await fresh.stop();
    }
  } finally {
    await old.stop();
  }
}

async function benchCopyRates(
  old: Ensemble,
  fresh: Ensemble,
  znodes: number,
  shell: string,
): Promise<boolean[]> {
  const target = toNamespace(fresh);
  // Read from only one server, because three would compete for this machine's few cores.
  const source = { ...toNamespace(old, 1), name: "old" };
  await seedTree(toNamespace(old), "/bench", { znodes, dataBytes: DATA_BYTES });
  await seedTree(toNamespace(old), "/shell", { znodes: SHELL_ZNODES, dataBytes: DATA_BYTES });
  const bare: number[] = [];
  const copies: number[] = [];
  const atMost: number[] = [];
  let reading = 0;
  for (let round = 1; round <= ROUNDS; round++) {
    const began = readCpuSeconds(old, fresh);
    bare.push(znodes / (await seedTree(target, `/bare${round}`, { znodes, dataBytes: DATA_BYTES })));
    const between = readCpuSeconds(old, fresh);
    copies.push(
      znodes / (await measureCopySeconds(source, { ...target, chroot: `/copy${round}` }, "/bench", znodes)),
    );
    const ended = readCpuSeconds(old, fresh);
    atMost.push((between.all - began.all) / (ended.old + ended.fresh - between.old - between.fresh));
    reading = ((ended.old - between.old) / znodes) * 1e6;
    console.log(
      `round ${round}: bare multis ${formatRate(bare.at(-1))}, tree copy ${formatRate(copies.at(-1))}`,
    );
  }
  await verifyCopy(source, { ...target, chroot: "/copy1" });
  const shellRate =
    SHELL_ZNODES / (await timeZkShellCopy(shell, old.servers[0] ?? "", fresh.servers[0] ?? "", "/shell"));
  // Compare within each round: other work on the machine changes between rounds, but affects both in the same way.
  const shareOfBare = median(copies.map((copyRate, round) => copyRate / (bare[round] ?? NaN)));
  const shareOfIdeal = shareOfBare / Math.min(1, median(atMost));
  const speedup = median(copies) / shellRate;
  console.log(
    `bare multis          ${formatRate(median(bare))} (median of ${ROUNDS}, ${znodes} znodes of ${DATA_BYTES} B)`,
  );
  console.log(
    `tree copy            ${formatRate(median(copies))} (median of ${ROUNDS}; read back and found equal), ${(shareOfBare * 100).toFixed(0)} % of bare multis`,
  );
  console.log(
    `an ideal client       ${(median(atMost) * 100).toFixed(0)} % of bare multis if CPU-bound: reading a znode costs its server ${reading.toFixed(0)} µs`,
  );
  console.log(`zk-shell cp          ${formatRate(shellRate)} (${SHELL_ZNODES} znodes)`);
  return [
    printVerdict(
      "of an ideal client",
      `${(shareOfIdeal * 100).toFixed(0)} %`,
      shareOfIdeal >= MIN_SHARE_OF_IDEAL_RATE,
      `at least ${MIN_SHARE_OF_IDEAL_RATE * 100} %`,
    ),
    printVerdict(
      "times zk-shell",
      speedup.toFixed(0),
      speedup >= MIN_SPEEDUP_OVER_SHELL,
      `at least ${MIN_SPEEDUP_OVER_SHELL}`,
    ),
  ];
}

/** CPU time used so far by the old ensemble, by the new ensemble, and by both plus this process. */
function readCpuSeconds(old: Ensemble, fresh: Ensemble): { old: number; fresh: number; all: number } {
  const { user, system } = process.cpuUsage();
  const servers = { old: old.cpuSeconds(), fresh: fresh.cpuSeconds() };
  return { ...servers, all: servers.old + servers.fresh + (user + system) / 1e6 };
}

async function measureCopySeconds(
  source: Namespace,
  target: Namespace,
  root: string,
  znodes: number,
): Promise<number> {
  const began = performance.now();
  const { created } = await copyTree({ source, target, roots: [root] });
  if (created !== znodes)
    throw new MigrationError("bench-copy-incomplete", `The copy made ${created} znodes; expected ${znodes}.`);
  return (performance.now() - began) / 1000;
}

async function verifyCopy(source: Namespace, target: Namespace): Promise<void> {
  const { equal, counts } = await compareTrees({ source, target, roots: ["/bench"] });
  if (!equal)
    throw new MigrationError(
      "bench-copy-differs",
      `The copy is not equal to its source: ${JSON.stringify(counts)}.`,
    );
}

async function checkCopyPeakMemory(old: Ensemble, fresh: Ensemble, znodes: number): Promise<boolean> {
  const shape: TreeShape = { znodes, dataBytes: DATA_BYTES };
  await seedTree(toNamespace(old), "/memory", shape);
  const child = fork(require.resolve("./tree-memory"), [old.servers[0] ?? "", fresh.servers.join(",")], {
    execArgv: process.execArgv,
  });
  const [message] = (await Promise.race([once(child, "message"), once(child, "exit")])) as [unknown];
  if (typeof message !== "object" || message === null)
    throw new MigrationError("bench-copy-failed", "The copy that measures memory failed.");
  const report = message as MemoryReport;
  console.log(
    `a copy of ${report.znodes} znodes in ${report.seconds.toFixed(0)} s, ${formatRate(report.znodes / report.seconds)}`,
  );
  return printVerdict(
    "peak RSS",
    `${report.peakMb} MB`,
    report.peakMb < MAX_PEAK_MB,
    `below ${MAX_PEAK_MB} MB`,
  );
}

function formatRate(value = 0): string {
  return `${Math.round(value)}/s`;
}
