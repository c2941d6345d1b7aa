/**
 * Kills `up` and `destroy` repeatedly under load, at points chosen by a fixed seed, and checks that no data is lost.
 * This is a small sample of the crash tests that `npm run chaos` runs.
 */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { generateKillGaps } from "../../chaos/choose";
import { DIRECTIONS, Explorer } from "../../chaos/explore";
import { createSubject } from "../../chaos/subjects";
import { InvariantMonitor } from "../../chaos/invariant-monitor";
import { withMigrationRuntime } from "../../../core/migration/session/open";
import { buildLabArguments } from "../../lab/arguments";
import { bootLab, type Lab } from "../../lab/lab";
import { ZK_CLIENT_PORT } from "../../lab/layout";
import { runOrThrow } from "../../lab/shell";
import { parseMigration } from "../../unit/inputs";

const SEED = 371;

let lab: Lab;
let explorer: Explorer;
let directory: string;
beforeAll(async () => {
  directory = mkdtempSync(join(tmpdir(), "chaos-"));
  lab = await bootLab({ znodes: 300, replace: true });
  explorer = await Explorer.begin(createSubject(lab, "clickhouse"), directory);
});
afterAll(async () => {
  await explorer?.close();
  await lab?.down();
  rmSync(directory, { recursive: true, force: true });
});

test("repeated kills in a migration and a rollback cause no data loss, no split brain and no leftovers", async () => {
  const gaps = generateKillGaps(SEED);
  for (const name of ["up", "destroy"]) {
    const direction = DIRECTIONS.find((candidate) => candidate.name === name)!;
    const { kills, findings: violations } = await explorer.runKillSeries(direction, "repeated", gaps);
    expect([name, violations, kills > 3]).toEqual([name, [], true]);
  }
  expect(explorer.findUnexpectedConfigContents()).toEqual([]);
  expect(await explorer.runFinalChecks()).toEqual([]);
});

test("a consumer host that is connected to both ensembles is a split brain, unless sshd forwards the provider's connection", async () => {
  const { address } = lab.host("zk-new1").spec;
  const watch = new InvariantMonitor(createSubject(lab, "clickhouse"));
  const collectInvariantViolations = () => {
    watch.pollInvariants();
    watch.pollInvariants();
    return watch.takeFindings();
  };
  // A fake target server that only listens.
  await holdSocketOpen("zk-new1", `Listen => 5, ReuseAddr => 1, LocalPort => ${ZK_CLIENT_PORT}`);

  await withMigrationRuntime(parseMigration(buildLabArguments(lab.inventory)), async (runtime) => {
    const forwarded = await runtime.host("ck1").dial(ZK_CLIENT_PORT, address);
    expect(lab.host("zk-new1").listConnectedPeers(ZK_CLIENT_PORT)).toHaveLength(1);
    expect(collectInvariantViolations()).toEqual([]);
    forwarded.destroy();
  });

  await holdSocketOpen("ck1", `PeerAddr => "${address}:${ZK_CLIENT_PORT}"`);
  const what = expect.stringContaining(`while ${lab.host("ck1").spec.address} by the target`);
  expect(collectInvariantViolations()).toEqual([{ kind: "split brain", what }]);
});

/** Opens a socket on the host, which stays open until the lab is shut down. */
async function holdSocketOpen(host: string, options: string): Promise<void> {
  const program = `my $socket = IO::Socket::INET->new(${options}) or die $@;
    exit if fork; close STDOUT; close STDERR; sleep`;
  await runOrThrow(lab.host(host).buildNsenterCommand(["perl", "-MIO::Socket", "-e", program]));
}
