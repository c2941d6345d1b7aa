/**
 * Runs a seeded sample of the crash explorer under load, in which `up` and `destroy` are each killed repeatedly.
 * `npm run chaos` runs the whole explorer.
 */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { gapsOf } from "../chaos/choose";
import { DIRECTIONS, Explorer } from "../chaos/explore";
import { subjectOf } from "../chaos/subjects";
import { Watch } from "../chaos/watch";
import { withMigrationRuntime } from "../../core/migration/session/open";
import { labArguments } from "../lab/arguments";
import { bootLab, type Lab } from "../lab/lab";
import { ZK_CLIENT_PORT } from "../lab/layout";
import { must } from "../lab/shell";
import { parseMigration } from "../unit/inputs";

const SEED = 371;

let lab: Lab;
let explorer: Explorer;
let folder: string;
beforeAll(async () => {
  folder = mkdtempSync(join(tmpdir(), "chaos-"));
  lab = await bootLab({ znodes: 300, replace: true });
  explorer = await Explorer.begin(subjectOf(lab, "clickhouse"), folder);
});
afterAll(async () => {
  await explorer?.close();
  await lab?.down();
  rmSync(folder, { recursive: true, force: true });
});

test("repeated kills in a migration and a rollback cause no data loss, no split brain and no leftovers", async () => {
  const gaps = gapsOf(SEED);
  for (const name of ["up", "destroy"]) {
    const direction = DIRECTIONS.find((one) => one.name === name)!;
    const { kills, findings: violations } = await explorer.relay(direction, "repeated", gaps);
    expect([name, violations, kills > 3]).toEqual([name, [], true]);
  }
  expect(explorer.unmeantTexts()).toEqual([]);
  expect(await explorer.end()).toEqual([]);
});

test("a consumer host that is connected to both ensembles is a split brain, unless sshd forwards the provider's connection", async () => {
  const { address } = lab.host("zk-new1").spec;
  const watch = new Watch(subjectOf(lab, "clickhouse"));
  const findings = () => {
    watch.observe();
    watch.observe();
    return watch.take();
  };
  // A fake target server that only listens.
  await hold("zk-new1", `Listen => 5, ReuseAddr => 1, LocalPort => ${ZK_CLIENT_PORT}`);

  await withMigrationRuntime(parseMigration(labArguments(lab.inventory)), async (runtime) => {
    const forwarded = await runtime.host("ck1").dial(ZK_CLIENT_PORT, address);
    expect(lab.host("zk-new1").connectedTo(ZK_CLIENT_PORT)).toHaveLength(1);
    expect(findings()).toEqual([]);
    forwarded.destroy();
  });

  await hold("ck1", `PeerAddr => "${address}:${ZK_CLIENT_PORT}"`);
  const what = expect.stringContaining(`while ${lab.host("ck1").spec.address} by the target`);
  expect(findings()).toEqual([{ kind: "split brain", what }]);
});

/** Opens a socket on the host, which stays open until the lab is shut down. */
async function hold(host: string, options: string): Promise<void> {
  const program = `my $socket = IO::Socket::INET->new(${options}) or die $@;
    exit if fork; close STDOUT; close STDERR; sleep`;
  await must(lab.host(host).enter(["perl", "-MIO::Socket", "-e", program]));
}
