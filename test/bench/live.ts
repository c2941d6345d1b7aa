/**
 * `npm run bench -- live`: how long a client cannot write while strategy `live` replaces its ensemble.
 *
 * The client knows the servers of both ensembles, and writes one znode after the other in one session. We measure the
 * longest time between two acknowledged writes. The baseline is the same gap during a restart of the old leader.
 *
 * The whole move is compared with one `scp` of the same files to each new host, and a start on them.
 */
import { readFileSync } from "node:fs";
import Table from "cli-table3";
import { Command, InvalidArgumentError } from "commander";
import { formatTimeline } from "../../core/engine/timeline";
import type { MigrationArgs } from "../../core/migration/state/args";
import { ensureEnsemble } from "../../core/migration/operations/install";
import { moveData } from "../../core/migration/operations/move";
import { formatServiceCommand } from "../../core/zookeeper/server/build-ensemble";
import type { Lab } from "../lab/lab";
import { filterByRole, ZK_DATA_DIR, ZK_DATA_LOG_DIR, type HostSpec } from "../lab/layout";
import { queryServerMode, waitForLabQuorum } from "../lab/old-zookeeper";
import { runOrThrow } from "../lab/shell";
import { parseMigration } from "../unit/inputs";
import { startClient } from "./clients";
import { addSshLatency } from "./latency-proxy";
import { median, printVerdict } from "./measurements";
import { prioritizeRole, withLiveLab } from "./live-lab";
import { pollUntil } from "../lab/wait";

interface Options {
  readonly znodes: readonly number[];
  readonly roundTrip: number;
  readonly verbose?: boolean;
}

interface Measurement {
  readonly znodes: number;
  /** The longest write pause during the forward move, in milliseconds. */
  readonly forward: number;
  /**
   * The write pauses during a leader restart and (`back`) a rollback, in milliseconds. Not measured for a huge tree.
   */
  readonly restart?: number;
  readonly back?: number;
  /** Duration of the whole forward move, in seconds. */
  readonly whole: number;
  readonly byScp: number;
}

const RESTARTS = 5;
/** Trees of at least this size are judged by total time and by this process's memory, instead of the write pause. */
const HUGE_TREE_ZNODES = 2_000_000;
const TARGETS = { pause: 1, pauseFromFar: 2, whole: 2, megabytes: 400 };

export function createLiveCommand(): Command {
  return new Command("live")
    .description("the write pause with strategy live, against a restart of the leader")
    .option(
      "--znodes <counts>",
      "znodes in the old ensemble, one lab for each",
      parseCounts,
      [20_000, 300_000, 1_000_000],
    )
    .option("--round-trip <ms>", "between the operator and the hosts", (text) => parseCounts(text)[0], 0)
    .option("--verbose", "prints every step")
    .action(benchLive);
}

function parseCounts(text: string): number[] {
  const numbers = text.split(",").map(Number);
  if (numbers.every((count) => Number.isInteger(count) && count > 0)) return numbers;
  throw new InvalidArgumentError("Give whole numbers, such as 20000,300000.");
}

async function benchLive(options: Options): Promise<void> {
  const measured: Measurement[] = [];
  for (const znodes of options.znodes) measured.push(await benchMoveAtTreeSize(znodes, options));
  const head = ["znodes", "leader's restart", "cutover", "rollback", "whole move", "scp and start"];
  const table = new Table({ head, style: { head: [], border: [] }, colAligns: head.map(() => "right") });
  for (const { znodes, restart, forward, back, whole, byScp } of measured) {
    const pauses = [restart, forward, back].map((ms) => (ms === undefined ? "" : `${ms} ms`));
    table.push([znodes.toLocaleString("en"), ...pauses, `${whole.toFixed(0)} s`, `${byScp.toFixed(0)} s`]);
  }
  console.log(table.toString());
  const megabytes = Math.round(process.resourceUsage().maxRSS / 1024);
  const verdicts = measured
    .filter(({ znodes }) => znodes >= HUGE_TREE_ZNODES)
    .flatMap(({ whole, byScp }) => [
      printVerdict(
        "our peak memory",
        `${megabytes} MB`,
        megabytes <= TARGETS.megabytes,
        `at most ${TARGETS.megabytes} MB`,
      ),
      printVerdict(
        "whole move to scp",
        (whole / byScp).toFixed(2),
        whole / byScp <= TARGETS.whole,
        `at most ${TARGETS.whole}`,
      ),
    ]);
  const ratios = measured.flatMap(({ restart, forward, back = 0 }) =>
    restart ? Math.max(forward, back) / restart : [],
  );
  const worst = Math.max(0, ...ratios);
  if (ratios.length > 0) console.log(`worst ratio ${worst.toFixed(2)}`);
  if (verdicts.includes(false) || worst > (options.roundTrip > 0 ? TARGETS.pauseFromFar : TARGETS.pause))
    process.exitCode = 1;
}

function benchMoveAtTreeSize(znodes: number, { roundTrip, verbose }: Options): Promise<Measurement> {
  const log = (line: string) =>
    console.log(`${new Date().toISOString().slice(14, 23)}  ${znodes} znodes  ${line}`);
  const caller = { log, show: verbose ? log : () => undefined };
  return withLiveLab(znodes, async (lab, written) => {
    const endDelay = roundTrip > 0 ? await addSshLatency(written, roundTrip) : undefined;
    try {
      const args = parseMigration(written);
      await ensureEnsemble(args.target, caller);
      const [old, fresh] = [lab.oldEnsemble, filterByRole(lab.specs, "new-zookeeper")];
      const restarts: number[] = [];
      while (znodes < HUGE_TREE_ZNODES && restarts.length < RESTARTS)
        restarts.push(await measureWritePauseDuring(old, () => restartLeader(lab)));
      if (znodes < HUGE_TREE_ZNODES) log(`restarts of the leader: ${restarts.join(", ")} ms`);
      else await forceSnapshots(lab);
      await prioritizeRole(lab, "old-zookeeper");
      const byScp = await measureSeconds(() => scpDataAndStartTarget(lab, args));
      await Promise.all(
        fresh.map(({ name }) => runOrThrow(lab.host(name).buildNsenterCommand(["sh", "-c", WIPE]))),
      );
      const moveAndLogTimeline = async (to: "target" | "source") =>
        log(formatTimeline((await moveData(args, to, caller)).timeline));
      let whole = NaN;
      const forward = await measureWritePauseDuring(
        [...old, ...fresh],
        async () => (whole = await measureSeconds(() => moveAndLogTimeline("target"))),
      );
      await prioritizeRole(lab, "new-zookeeper");
      const back =
        znodes < HUGE_TREE_ZNODES
          ? await measureWritePauseDuring([...fresh, ...old], () => moveAndLogTimeline("source"))
          : undefined;
      return {
        znodes,
        restart: znodes < HUGE_TREE_ZNODES ? median(restarts) : undefined,
        forward,
        back,
        whole,
        byScp,
      };
    } finally {
      endDelay?.();
    }
  });
}

async function measureWritePauseDuring(
  servers: readonly HostSpec[],
  action: () => Promise<unknown>,
): Promise<number> {
  const end = await startClient("steady", servers);
  await action().catch(async (error: unknown) => {
    await end();
    throw error;
  });
  return (await end()).longestGapMs;
}

async function measureSeconds(action: () => Promise<unknown>): Promise<number> {
  const began = performance.now();
  await action();
  return (performance.now() - began) / 1000;
}

async function findLeader(servers: readonly HostSpec[]): Promise<HostSpec> {
  const modes = await Promise.all(servers.map(queryServerMode));
  return servers[modes.indexOf("leader")] as HostSpec;
}

async function restartLeader(lab: Lab): Promise<void> {
  const { name } = await findLeader(lab.oldEnsemble);
  await runOrThrow(
    lab.host(name).buildNsenterCommand([`${lab.inventory.source.home}/bin/zkServer.sh`, "restart"]),
  );
  await waitForLabQuorum(lab.oldEnsemble, 600_000);
}

/**
 * Writes until every server has a snapshot. Seeding alone has too few transactions to trigger one, and these servers
 * are not restarted.
 */
async function forceSnapshots(lab: Lab): Promise<void> {
  const waitOnAllHosts = (what: string, script: string) => {
    const checkScriptPassesEverywhere = async () => {
      const results = await Promise.all(
        lab.oldEnsemble.map(({ name }) => lab.host(name).exec(["sh", "-c", script])),
      );
      return results.every(({ code }) => code === 0) ? undefined : "not yet";
    };
    return pollUntil(what, checkScriptPassesEverywhere, 600_000);
  };
  const end = await startClient("flood", lab.oldEnsemble);
  await waitOnAllHosts(
    "a snapshot is begun",
    `find ${ZK_DATA_DIR}/version-2 -name 'snapshot.*' -size +1M | grep -q .`,
  ).finally(end);
  await waitOnAllHosts("it is written", "! ls -l /proc/$(pgrep -x java)/fd | grep -q snapshot");
}

/** Copies the newest snapshot and the two newest logs. $1 is the SSH key, and $2 is the target host. */
const SCP = `set -e
copy() { to=$1; shift; scp -q -i "$key" -o StrictHostKeyChecking=no -o UserKnownHostsFile=/dev/null "$@" "root@$host:$to/"; }
key=$1 host=$2 snapshot=$(ls -t ${ZK_DATA_DIR}/version-2/snapshot.* | head -n 1)
copy ${ZK_DATA_DIR}/version-2 "$snapshot"
copy ${ZK_DATA_LOG_DIR}/version-2 $(ls -t ${ZK_DATA_LOG_DIR}/version-2/log.* | head -n 2)`;
const DATA_DIRECTORIES = `${ZK_DATA_DIR}/version-2 ${ZK_DATA_LOG_DIR}/version-2`;
const WIPE = `pkill -9 -x java; while pgrep -x java; do sleep 0.1; done; rm -rf ${DATA_DIRECTORIES} ${ZK_DATA_DIR}/*.pid`;

async function scpDataAndStartTarget(lab: Lab, { target }: MigrationArgs): Promise<void> {
  const fresh = filterByRole(lab.specs, "new-zookeeper");
  const leader = lab.host((await findLeader(lab.oldEnsemble)).name);
  const key = lab.inventory.hosts[leader.name]?.keyPath ?? "";
  await leader.exec(["sh", "-c", "umask 077; cat >/tmp/key"], readFileSync(key, "utf8"));
  await Promise.all(
    fresh.map(async ({ name, address }) => {
      const runOnHost = (script: string) =>
        runOrThrow(lab.host(name).buildNsenterCommand(["sh", "-c", script]));
      // Move .bashrc aside, because the text that it prints at login would break scp.
      await runOnHost(`mkdir -p ${DATA_DIRECTORIES}; mv /root/.bashrc /root/.noise`);
      await runOrThrow(leader.buildNsenterCommand(["sh", "-c", SCP, "sh", "/tmp/key", address]));
      await runOnHost(
        `mv /root/.noise /root/.bashrc; chown -R ${target.runAs}: ${DATA_DIRECTORIES}; ${formatServiceCommand(target, "start")} >/dev/null 2>&1`,
      );
    }),
  );
  await waitForLabQuorum(fresh, 600_000);
}
