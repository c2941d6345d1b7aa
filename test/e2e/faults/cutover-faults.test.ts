/**
 * Injects faults while the live cutover has frozen the servers, on real servers and under a ledger of acknowledged writes.
 * A move that was not committed is left for the next test's operator to undo. After a commit, the direction changes.
 */
import { spawn, type ChildProcess } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { getOppositeSide, type ActiveSide } from "../../../core/engine/operation";
import { observeStatus } from "../../../core/operations/migration/status/migration-status";
import type { MigrationArgs } from "../../../core/migration/inputs/args";
import { bundlePrograms } from "../../lab/bundle";
import { getCheckoutDir } from "../../lab/layout";
import { waitForLabQuorum } from "../../lab/old-zookeeper";
import { pollUntil } from "../../lab/wait";
import { Ledger, RECONNECT_DELAY_MS } from "../cutover/ledger";
import type { ProtocolStep } from "../cutover/operator";
import { listReportedPauses } from "../cutover/reported-pauses";
import { Scene } from "../direct/scene";
import { createZnodes, readChildren } from "../direct/tree";

const PROGRAMS = join(getCheckoutDir(), ".lab/cutover-programs");
const LIMIT_MS = 3_000;
/** Followers give up on a leader that has lost power after syncLimit, which is 10 s in the lab, and then elect another. */
const ELECTION_MS = 15_000;

let scene: Scene;
let active: ActiveSide = "source";
let operator: ChildProcess | undefined;
let ledger: Ledger | undefined;

beforeAll(async () => {
  await bundlePrograms([join(__dirname, "../cutover/operator.ts")], PROGRAMS, ["ssh2", "jsonc-parser"]);
  scene = await Scene.open("zookeeper");
  await scene.enableTargetStartAtBoot();
});
afterEach(async () => {
  operator?.kill("SIGKILL");
  await ledger?.stop();
  await startAllHosts();
});
afterAll(() => scene?.close());

const listServers = (side: ActiveSide) => (side === "source" ? scene.lab.oldEnsemble : scene.newEnsemble);
const listNames = (side: ActiveSide) => listServers(side).map(({ name }) => name);
const startAllHosts = () => Promise.all(scene.lab.specs.map(({ name }) => scene.lab.host(name).start()));
const runOnHosts = (names: readonly string[], script: string) =>
  Promise.all(names.map((name) => scene.runOnHost(name, script)));

function buildArgs(to: ActiveSide): MigrationArgs {
  return scene.buildArgs((input) => {
    Object.assign(input, { active: to, acceptForeignClients: true });
    for (const { connection } of [input.source, input.target].flatMap(({ hosts }) => Object.values(hosts)))
      Object.assign(connection, { dialErrorLimit: 2, perDialTimeout: 5 });
  });
}

interface Fault {
  /** The model tries every step; see test/unit/model/cutover-rules.test.ts. */
  readonly step: ProtocolStep;
  /** Whether the same run has to complete the move, in a later attempt if necessary. */
  readonly mustCommit?: boolean;
  /** Runs while the operator's process is blocked at the step. It calls `resume` unless it kills that process. */
  inject(context: { from: ActiveSide; resume: () => void }): Promise<unknown>;
}

/** Matches the process of `agent.py`, and neither its watchdogs nor the shells around it. */
const AGENT = "'^[^ ]*python[^ ]* -E -S -c'";

/**
 * At these steps the fences are armed, frozen, pinned and committed. One host means one of each ensemble. Each step meets
 * both fates and both extents. The commit gets every combination, because no lease would end its pause.
 */
const AGENT_FAULTS = (
  [
    ["freeze", "killed", "one host"],
    ["freeze", "suspended", "all hosts"],
    ["drain", "suspended", "one host"],
    ["drain", "killed", "all hosts"],
    ["commit", "killed", "one host"],
    ["commit", "killed", "all hosts"],
    ["commit", "suspended", "one host"],
    ["commit", "suspended", "all hosts"],
    ["finish", "killed", "one host"],
    ["finish", "suspended", "all hosts"],
  ] as const
).map(([step, fate, extent]): [string, Fault] => [
  `the agent is ${fate} on ${extent} before the ${step}`,
  {
    step,
    mustCommit: true,
    async inject({ from, resume }) {
      const to = listNames(getOppositeSide(from));
      const hosts = extent === "one host" ? [leader, to[0]!] : [...listNames(from), ...to];
      await runOnHosts(hosts, `pkill -${fate === "killed" ? "KILL" : "STOP"} -f ${AGENT}`);
      resume();
    },
  },
]);

/** After each of these faults, writes must resume without a further command, and within the limit. */
const FAULTS: Readonly<Record<string, Fault>> = {
  "the operator is killed": {
    step: "pin",
    inject: async () => operator?.kill("SIGKILL"),
  },
  "the operator is partitioned and comes back late": {
    step: "pin",
    async inject({ resume }) {
      const hosts = [...listNames("source"), ...listNames("target")];
      await runOnHosts(
        hosts,
        "nft 'add table inet cut { chain input { type filter hook input priority -50; tcp dport 22 drop; }; }'",
      );
      resume();
      // The partition outlasts the lease but not the SSH connections, so the held messages arrive afterwards.
      await sleep(LIMIT_MS + 1_500);
      await runOnHosts(hosts, "nft delete table inet cut");
    },
  },
  "a watchdog is killed": {
    step: "drain",
    async inject({ from, resume }) {
      await runOnHosts(listNames(from), "kill -9 $(head -n 1 /run/pulumi-zookeeper/fence-*/watchdogs)");
      // The operator stays blocked, so that only the other watchdog can end a freeze.
      await ledger?.waitForWrite(LIMIT_MS + ELECTION_MS);
      resume();
    },
  },
  "the leader's host loses power": {
    step: "drain",
    async inject({ resume }) {
      await scene.lab.host(leader).kill();
      resume();
    },
  },
};

/** The leader of the ensemble that the current test moves away from. */
let leader: string;

describe.each([...Object.entries(FAULTS), ...AGENT_FAULTS])("%s", (title, fault) => {
  const { step } = fault;

  test(`at the step ${step}`, async () => {
    const [from, to] = [active, getOppositeSide(active)];
    const args = buildArgs(to);
    const getConnectString = (side: ActiveSide) => scene.lab.inventory[side === "source" ? "old" : "new"];
    const parent = `/ledger-${Date.now()}`;
    await createZnodes(getConnectString(from), parent, 0);
    leader = await (from === "source" ? scene.findSourceLeader() : scene.findTargetLeader());
    ledger = new Ledger(
      parent,
      [from, to].flatMap(listServers).map(({ address }) => address),
    );

    const run = startOperator(args, step);
    await pollUntil(
      `the step ${step}`,
      async () => (run.output.includes("at step\n") ? undefined : run.output),
      180_000,
    );
    await fault.inject({ from, resume: () => operator?.stdin?.write("\n") });
    await ledger.waitForWrite(LIMIT_MS + ELECTION_MS);
    await run.exited;
    const { longestGapMs } = ledger;
    const pinnedFor = /to which the time limit does not apply, took (.*)/.exec(run.output)?.[1];

    if (fault.mustCommit) expect(run.output).toContain("to which the time limit does not apply");
    // A suspended agent now reads the requests that it has missed, which must do no harm.
    if (fault.mustCommit) await runOnHosts([from, to].flatMap(listNames), `pkill -CONT -f ${AGENT} || :`);

    const status = await observeStatus(args);
    const findings = status.findings.map(({ text }) => text).join("\n");
    await ledger.waitForWrite(ELECTION_MS);
    expect(longestGapMs).toBeLessThan(LIMIT_MS + ELECTION_MS);
    expect(ledger.expiredSessions).toBe(0);
    expect(status.level === "critical" ? findings : "").toBe("");

    // An operator that is killed before the end of the commit, or that never froze a server, reports no pause.
    const reportedMs = Math.max(0, ...listReportedPauses(run.output));
    const feltMs = ledger.measureLongestGap(run.frozenAt, run.reportedAt);
    if (run.frozenAt < Infinity && operator?.signalCode !== "SIGKILL") expect(reportedMs).toBeGreaterThan(0);
    if (reportedMs > 0) expect(feltMs - RECONNECT_DELAY_MS).toBeLessThanOrEqual(reportedMs);

    await startAllHosts();
    if (pinnedFor) {
      expect(await scene.up(args)).toMatchObject({ failed: "" });
      active = to;
    }
    await ledger.waitForWrite(ELECTION_MS);
    await ledger.stop();
    await waitForLabQuorum(listServers(active));
    expect(await ledger.listLost(() => readChildren(getConnectString(active), parent))).toEqual([]);
    expect(ledger.listOutOfOrder()).toEqual([]);

    const outcome = pinnedFor ? `committed, pinned for ${pinnedFor}` : "not committed";
    const gap = `longest gap ${longestGapMs} ms`;
    const pauses = reportedMs > 0 ? `; reported ${reportedMs} ms, felt ${feltMs} ms` : "";
    process.stdout.write(`${title}, at ${step}, moving to the ${to}: ${outcome}; ${gap}${pauses}\n`);
  });
});

function startOperator(args: MigrationArgs, step: ProtocolStep) {
  const argsFile = join(mkdtempSync(join(tmpdir(), "cutover-")), "args.json");
  writeFileSync(argsFile, JSON.stringify(args));
  const child = spawn(process.execPath, [join(PROGRAMS, "operator.cjs"), argsFile, step]);
  operator = child;
  // The times are those of the first freeze, and of the last line that has reported a pause.
  const run = { output: "", exited: once(child, "close"), frozenAt: Infinity, reportedAt: -Infinity };
  for (const stream of [child.stdout, child.stderr])
    createInterface({ input: stream }).on("line", (line) => {
      run.output += `${line}\n`;
      if (line === "freezing") run.frozenAt = Math.min(run.frozenAt, performance.now());
      if (listReportedPauses(line).length > 0) run.reportedAt = performance.now();
    });
  return run;
}
