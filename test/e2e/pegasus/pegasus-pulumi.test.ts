/** Tests both Pegasus methods through Pulumi: the preview's text, the migration, and both ways to roll back. */
import { PegasusCluster } from "../direct/pegasus";
import { expectSuccess } from "../harness/expect";
import { useStage } from "../harness/stage";

const stage = useStage({ znodes: 300, scenario: "pegasus" });

test("method recover is refused for what it would lose, and once accepted migrates with up and rolls back with destroy", async () => {
  const pegasus = new PegasusCluster(stage.lab);
  // Changes an env of table t1, to check that the move keeps it: a plain recovery would restore the original value.
  await pegasus.runPegasusShell("use t1\nset_app_envs rocksdb.usage_scenario prefer_write");
  const before = await pegasus.readStateOnceHealthy();
  expect(before.tables.at(-1)).toContain("prefer_write");
  const originals = await pegasus.hashMetaConfigs();
  await pegasus.runPegasusShell("add_dup t1 other_cluster");
  await pegasus.runPegasusShell(
    "add_backup_policy -p every_day -b local_service -a 3 -i 86400 -s 01:00 -c 3",
  );
  configureStackWithRecoverMethod();

  const refusal = await stage.pulumi.preview();
  expect(refusal.code).not.toBe(0);
  expect(refusal.output).toMatch(/1 duplications: table 3 #\d+/);
  expect(refusal.output).toContain("1 backup policies: every_day");
  expect(refusal.output).toContain("set acceptLost: true");

  configureStackWithRecoverMethod({ acceptLost: true });
  const text = expectSuccess(await stage.pulumi.preview()) + (await stage.readPlan());
  expectClusterSummary(text);
  expectHostsListDiff(text);
  expect(text).toMatch(/\+ +recover_from_replica_server = true/);
  expect(text).toMatch(/Edits .*config\.ini: hosts_list/);
  expect(text).toContain("method recover does not bring back 1 backup policies: every_day");
  for (const step of [
    "edit /pegasus/bin/config.ini: hosts_list and recover_from_replica_server = true",
    "wait 5 s with every meta down: until each replica server's lease has run out",
    "/usr/local/bin/pegasus-service start, until it waits for recover",
    "recover -f <the nodes that were ALIVE>",
    "edit /pegasus/bin/config.ini: recover_from_replica_server = false",
  ])
    expect(text).toContain(step);

  expect(text).toMatch(
    /reads and writes STOP: until the leases have run out, 5 s after the meta servers have stopped/,
  );
  expect(text).toContain("NONE COMES BACK, since a recovery needs them stopped");

  const moved = expectSuccess(await stage.pulumi.up());
  await pegasus.expectHealthyOnEnsemble("new", before);
  expect(moved).toMatch(
    /reads and writes were stopped for 5 s at most, .* then for [\d.]+ s, until the replica servers/,
  );
  // The step "wait 1 s" belongs to the plan of `destroy`, and must not appear in the output of `up`.
  expect(moved).not.toContain("wait 1 s");

  expectSuccess(await stage.pulumi.destroy());
  await pegasus.expectHealthyOnEnsemble("old", before);
  expect(await pegasus.hashMetaConfigs()).toEqual(originals);
});

test("method copy previews every step, migrates with up, and rolls back with active: source", async () => {
  const pegasus = new PegasusCluster(stage.lab);
  const before = await pegasus.readStateOnceHealthy();
  const originals = await pegasus.hashMetaConfigs();
  stage.configure();

  const text = expectSuccess(await stage.pulumi.preview()) + (await stage.readPlan());
  expectClusterSummary(text);
  expectHostsListDiff(text);
  for (const step of [
    "copy /pegasus/lab while its clients work",
    "set_meta_level blind",
    "stop (backup meta): /usr/local/bin/pegasus-service stop",
    "stop (primary meta): /usr/local/bin/pegasus-service stop",
    "copy what has changed since, remove what is gone; read both sides again: same paths, data and ACLs, no sequence counter behind",
    "edit /pegasus/bin/config.ini: hosts_list",
    "/usr/local/bin/pegasus-service start, until it leads",
  ])
    expect(text).toContain(step);
  // The preview allows 0 s without a meta server, because the lab's leases are shorter than finding a new one may take.
  expect(text).toMatch(/reads and writes continue if a meta server leads again within 0 s/);
  expect(text).toContain("the primary's host starts it again after 5 s");

  expectSuccess(await stage.pulumi.up());
  await pegasus.expectHealthyOnEnsemble("new", before);

  stage.configure((config) => (config["active"] = "source"));
  expectSuccess(await stage.pulumi.up());
  await pegasus.expectHealthyOnEnsemble("old", before);
  expect(await pegasus.hashMetaConfigs()).toEqual(originals);
});

function configureStackWithRecoverMethod(choices: Record<string, unknown> = {}): void {
  stage.configure((config) => {
    config["options"] = { strategy: { kind: "none" } };
    const { pegasus } = config["consumers"] as Record<string, Record<string, unknown>>;
    Object.assign(pegasus ?? {}, { method: "recover", ...choices });
  });
}

/** Expects the text to list the lab's nodes, tables and primary meta server. */
function expectClusterSummary(text: string): void {
  expect(text).toMatch(/primary meta pg-meta[12], level steady, root \/pegasus\/lab/);
  expect(text).toContain("3 replica servers: pg-rep1:34801 ALIVE, pg-rep2:34801 ALIVE, pg-rep3:34801 ALIVE");
  expect(text).toContain("3 tables, 16 partitions: stat, temp, t1");
}

function expectHostsListDiff(text: string): void {
  const [before, after] = [stage.old, stage.new].map((side) =>
    side.map(({ address }) => `${address}:2181`).join(","),
  );
  expect(text).toContain(`-  hosts_list = ${before}`);
  expect(text).toContain(`+  hosts_list = ${after}`);
}
