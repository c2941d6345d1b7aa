/** Runs init, preview, up and status from the hosts' addresses alone, with ClickHouse and Pegasus under systemd. */
import { readFileSync } from "node:fs";
import { METRIKA_XML } from "../../lab/clickhouse";
import { BRIDGE_ADDRESS, ZK_DATA_DIR, ZK_DATA_LOG_DIR } from "../../lab/layout";
import { PEGASUS_SERVICE } from "../../lab/pegasus-hosts";
import { buildInitOptions, STACK_CONFIG } from "../../lab/stack-config";
import { withZooKeeperSession } from "../direct/tree";
import { expectSuccess } from "../harness/expect";
import { waitForOwnServersQuorum } from "../harness/own-server";
import { useStage } from "../harness/stage";
import { formatEnableCommand } from "../../../core/zookeeper/server/disable";
import { SOURCE_SERVER_SCRIPT } from "../direct/scene";

const stage = useStage({ scenario: "full", systemd: true, znodes: 50 });

const runInit = (...more: string[]) =>
  stage.runCli("init", ...buildInitOptions(stage.lab.inventory), ...more);

test("init overwrites nothing, accepts no key by itself, and asks for what it cannot find", async () => {
  expect((await runInit()).stderr).toContain("[init-stack-configured]");
  stage.pulumi.configure({ reports: undefined });
  expect((await runInit()).stderr).toContain("[init-host-key-not-accepted]");
  const { code, stderr } = await runInit("--accept-host-keys");
  expect([code, stderr]).toEqual([1, expect.stringContaining("--set 'consumers.pegasus.start=…'")]);
});

test("init names every host whose sshd forbids TCP forwarding", async () => {
  const names = ["zk-old2", "zk-new3"];
  // sshd reads the options of a key at each login.
  const editKeys = (edit: string) =>
    Promise.all(
      names.map((name) => stage.lab.host(name).exec(["sed", "-i", edit, "/root/.ssh/authorized_keys"])),
    );
  await editKeys("s/^/no-port-forwarding /");
  const { stderr } = await runInit("--accept-host-keys").finally(() => editKeys("s/^no-port-forwarding //"));
  for (const expected of [...names, "[init-ssh-forwarding-forbidden]"]) expect(stderr).toContain(expected);
});

test("the stack file that init writes migrates without edits", async () => {
  const answers = ["start", "stop"].map((verb) => `consumers.pegasus.${verb}=${PEGASUS_SERVICE} ${verb}`);
  const wrote = await withZooKeeperSession(stage.lab.inventory.old, () =>
    runInit("--accept-host-keys", "--set", ...answers),
  );
  expect(wrote).toMatchObject({ code: 0, stdout: expect.stringContaining("Consumers: clickhouse, pegasus") });
  expect(readFileSync(STACK_CONFIG, "utf8")).toContain(`# - ${BRIDGE_ADDRESS} (not looked at`);
  expectSuccess(await stage.pulumi.run(["config", "set", "reports", stage.pulumi.reports]));
  expectSuccess(await stage.pulumi.preview());
  expect(await stage.readPlan()).toMatch(/Discovered +dataDir/);
  expect(expectSuccess(await stage.pulumi.up())).toMatch(/DONE +the target is active/);
});

test("status finds a file that has drifted, and a source that has come back", async () => {
  expect(await stage.runCli("status")).toMatchObject({
    code: 0,
    stdout: expect.stringMatching(/^OK +the target is active/),
  });
  const [from, to] = [stage.new[0]?.address, stage.old[0]?.address];
  await stage.lab.host("ck1").exec(["sed", "-i", `s/${from}/${to}/`, METRIKA_XML]);
  const drifted = await stage.runCli("status", "--json");
  expect([drifted.code, JSON.parse(drifted.stdout)]).toMatchObject([
    1,
    { level: "warning", findings: [{ text: expect.stringContaining("ck1") }] },
  ]);

  const enable = formatEnableCommand({ dataDir: ZK_DATA_DIR, dataLogDir: ZK_DATA_LOG_DIR, alone: false });
  for (const { name } of stage.old)
    await stage.lab.host(name).exec(["sh", "-c", `${enable} && ${SOURCE_SERVER_SCRIPT} start`]);
  await waitForOwnServersQuorum(stage.lab, stage.old);
  expect(await stage.runCli("status")).toMatchObject({
    code: 2,
    stdout: expect.stringContaining("[source-serves-again]"),
  });
});
