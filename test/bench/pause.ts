/**
 * `npm run bench -- pause`: the pause of many live moves, in alternating directions, under the client of `live.ts`.
 *
 * With `--baseline`, the product of another checkout makes as many moves. Each gets two labs, in the order ABBA, so that
 * a drift of the machine's speed affects both alike. The lab, the client and the measurement are always this checkout's.
 */
import { createRequire } from "node:module";
import { join, resolve } from "node:path";
import Table from "cli-table3";
import { Command } from "commander";
import type * as Ensure from "../../core/operations/ensemble/ensure";
import type * as Move from "../../core/operations/migration/move";
import type * as Commit from "../../core/zookeeper/steps/cutover/commit";
import type { Arguments } from "../lab/arguments";
import type { Lab } from "../lab/lab";
import { filterByRole, getCheckoutDir, type Role } from "../lab/layout";
import type * as Inputs from "../unit/inputs";
import { addSshLatency } from "./latency-proxy";
import { measureWritePauseDuring, SLOW_LOAD_ZNODES } from "./live";
import { prioritizeRole, withLiveLab } from "./live-lab";
import { median, parseWholeNumber } from "./measurements";
import { startPauseProfile } from "./pause-profile";

interface Options {
  readonly znodes: number;
  readonly moves: number;
  readonly roundTrip: number;
  readonly baseline?: string;
  readonly oldHosts?: boolean;
}

/** What is measured of each move, in milliseconds. */
const QUANTITIES = {
  pausedMs: "ZooKeeper unavailable",
  pinnedMs: "of that, without a time limit",
  waitedMs: "the client's longest wait",
};

type Measurement = Record<keyof typeof QUANTITIES, number>;

export function createPauseCommand(): Command {
  return new Command("pause")
    .description("the median write pause of many live moves")
    .option("--znodes <count>", "znodes in the old ensemble", parseWholeNumber, 20_000)
    .option("--moves <count>", "in each lab, in alternating directions", parseWholeNumber, 10)
    .option("--round-trip <ms>", "between the operator and the hosts", parseWholeNumber, 0)
    .option("--old-hosts", "hosts like CentOS 7, with iptables and Python 2.7")
    .option("--baseline <directory>", "another checkout, with its node_modules, to compare with")
    .action(benchPause);
}

async function benchPause(options: Options): Promise<void> {
  const formatProfile = startPauseProfile();
  const measureOwn = () => measureMoves(getCheckoutDir(), options, formatProfile);
  const own = await measureOwn();
  let baseline: Measurement[] | undefined;
  if (options.baseline) {
    const checkout = resolve(options.baseline);
    baseline = [...(await measureMoves(checkout, options)), ...(await measureMoves(checkout, options))];
    own.push(...(await measureOwn()));
  }
  const head = ["median (range)", "this checkout", ...(baseline ? ["baseline", "ratio"] : [])];
  const table = new Table({ head, style: { head: [], border: [] } });
  for (const [key, title] of Object.entries(QUANTITIES)) {
    const select = (moves: readonly Measurement[]) => moves.map((move) => move[key as keyof Measurement]);
    const comparison = baseline
      ? [formatSpread(select(baseline)), (median(select(own)) / median(select(baseline))).toFixed(2)]
      : [];
    table.push([title, formatSpread(select(own)), ...comparison]);
  }
  console.log(table.toString());
}

function formatSpread(values: readonly number[]): string {
  return `${median(values)} ms (${Math.min(...values)} to ${Math.max(...values)})`;
}

function measureMoves(checkout: string, options: Options, formatProfile = () => ""): Promise<Measurement[]> {
  const load = (path: string): unknown => createRequire(__filename)(join(checkout, path));
  const { ensureEnsemble } = load("core/operations/ensemble/ensure") as typeof Ensure;
  const { moveData } = load("core/operations/migration/move") as typeof Move;
  const { commit } = load("core/zookeeper/steps/cutover/commit") as typeof Commit;
  const { parseMigration } = load("test/unit/inputs") as typeof Inputs;
  const caller = { log: () => undefined };
  const measure = async (lab: Lab, written: Arguments) => {
    const link = options.roundTrip > 0 ? await addSshLatency(written, options.roundTrip) : undefined;
    try {
      const args = parseMigration({ ...written, rehearseRollback: false });
      await ensureEnsemble(args.target, caller);
      const measured: Measurement[] = [];
      let [from, to]: [Role, Role] = ["old-zookeeper", "new-zookeeper"];
      for (; measured.length < options.moves; [from, to] = [to, from]) {
        if (options.znodes >= SLOW_LOAD_ZNODES) await prioritizeRole(lab, from);
        const side = to === "new-zookeeper" ? "target" : "source";
        let result: ReturnType<typeof commit.findResult>;
        const servers = [from, to].flatMap((role) => filterByRole(lab.specs, role));
        const waitedMs = await measureWritePauseDuring(servers, async () => {
          result = commit.findResult((await moveData(args, side, caller)).history.findLastMoveTo(side));
        });
        if (!result) throw new Error("the move has not reported its pause");
        const pausedMs = Date.parse(result.clientPause.to) - Date.parse(result.clientPause.from);
        measured.push({ pausedMs, pinnedMs: result.pinnedMs, waitedMs });
        console.log(`move ${measured.length}, to the ${side}: paused ${pausedMs} ms  ${formatProfile()}`);
      }
      return measured;
    } finally {
      link?.close();
    }
  };
  return withLiveLab(options.znodes, measure, options);
}
