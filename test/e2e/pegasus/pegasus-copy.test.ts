/**
 * Follows Pegasus's published procedure `copy` through Pulumi, including the clean-up of its last step. Each test
 * continues from the state that the previous one left.
 */
import { PEGASUS_CONFIG, PEGASUS_ROOT } from "../../lab/pegasus-hosts";
import { pollUntil } from "../../lab/wait";
import { PegasusCluster } from "../direct/pegasus";
import { expectSuccess } from "../harness/expect";
import { useStage } from "../harness/stage";
import { expectKilledMoveResumesAndRollsBack } from "./killed-move";

const stage = useStage({ znodes: 300, scenario: "pegasus-single" });

test("a move is previewed, killed while the meta servers are stopped, resumed and rolled back", async () => {
  const pegasus = new PegasusCluster(stage.lab);
  stage.configure();

  const review = expectSuccess(await stage.pulumi.preview()) + (await stage.readPlan());
  expect(review).toContain("Pegasus 2.5.0");
  expect(review).toContain("3 tables, 16 partitions: stat, temp, t1");
  expect(review).toContain(`-  hosts_list = ${pegasus.getConnectString("old")}`);
  expect(review).toContain(`+  hosts_list = ${pegasus.getConnectString("new")}`);
  expect(review).toContain("set_meta_level blind");

  await expectKilledMoveResumesAndRollsBack(stage);
});

test("a second move succeeds, and finalizing dumps and deletes the old root", async () => {
  const pegasus = new PegasusCluster(stage.lab);
  await pegasus.runPegasusShell("use stat\nset_app_envs replica.deny_client_request reconfig*read");
  const before = await pegasus.readStateOnceHealthy();
  stage.configure();

  // A table that denies reads must not hold up the verification.
  expect(expectSuccess(await stage.pulumi.up())).toMatch(/warning: pegasus: .* cannot read from stat,/);
  await pegasus.expectHealthyOnEnsemble("new", before);

  await pollUntil("the end of the old primary's session", async () =>
    (await pegasus.listChildren("old", `${PEGASUS_ROOT}/lock/dsn.meta.server.leader`)).at(0),
  );
  stage.configure((config) => {
    config["finalized"] = true;
    Object.assign(config["options"] as object, { cleanUpSource: true });
  });
  const [, host = "", dump = ""] =
    /their dump is (\S+):(\S+)/.exec(expectSuccess(await stage.pulumi.up())) ?? [];

  expect(await pegasus.listChildren("old", "/pegasus")).toEqual([]);
  expect((await stage.lab.host(host).exec(["zcat", dump])).stdout).toContain(`"${PEGASUS_ROOT}/apps/3/0"`);
  await pegasus.expectHealthyOnEnsemble("new", before);
});

test("status notices that a deployment tool has put the old hosts_list back", async () => {
  const edit = `s/hosts_list = .*/hosts_list = ${new PegasusCluster(stage.lab).getConnectString("old")}/`;
  await stage.lab.host("pg-meta2").exec(["sed", "-i", edit, PEGASUS_CONFIG]);

  const { code, stdout } = await stage.runCli("status");

  expect(stdout).toMatch(/pg-meta2\S* was changed since it was repointed/);
  expect(code).not.toBe(0);
});
