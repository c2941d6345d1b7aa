/**
 * Tests the verification of a Pegasus cluster for every outcome. With both methods, the canary and the user's commands
 * run before the fence, after the repointing and after a rollback. The tests share one lab.
 */
import type { MigrationArgs } from "../../../core/migration/state/args";
import { formatMetaServerList, PEGASUS_CONFIG, PEGASUS_RUN } from "../../lab/pegasus-hosts";
import { PegasusScene, type PegasusClusterState, type PegasusMethod } from "../direct/pegasus";

const CANARY = "pulumi_zookeeper_canary_";
const LOG = "/var/tmp/commands.log";
/**
 * A shell wrapper that refuses to create tables while /root/broken exists and the host is configured for the target.
 */
const SHELL = `#!/bin/sh
command=$(cat)
case "$command" in
  create*) if grep -q 'hosts_list = @NEW@' ${PEGASUS_CONFIG} && [ -e /root/broken ]; then exec cat /root/refusal; fi ;;
esac
printf '%s\\n' "$command" | ${PEGASUS_RUN} shell --cluster @METAS@
`;
const REFUSAL = `Pegasus Shell 2.5.0
The config file is: config.ini
ERR_INVALID_STATE: create app t failed: [create] received server error
create app "t" failed, error = ERR_INVALID_STATE
dsn exit with code 0
`;

let pegasus: PegasusScene;
let before: PegasusClusterState;
let originals: string[];
beforeAll(async () => {
  pegasus = await PegasusScene.open("pegasus-single");
  const shell = SHELL.replace("@METAS@", formatMetaServerList(pegasus.lab.specs)).replace(
    "@NEW@",
    pegasus.getConnectString("new"),
  );
  const put = 'printf %s "$1" >/root/gate-shell; printf %s "$2" >/root/refusal; chmod +x /root/gate-shell';
  await runOnMetas(put, shell, REFUSAL);
  before = await pegasus.readStateOnceHealthy();
  originals = await pegasus.hashMetaConfigs();
});
afterAll(() => pegasus?.close());
beforeEach(() => runOnMetas(`rm -f ${LOG} /root/broken`));

const runOnMetas = (script: string, ...args: string[]) =>
  Promise.all(pegasus.metas.map(({ name }) => pegasus.scene.runOnHost(name, script, ...args)));
const readCommandLog = () => pegasus.scene.runOnHost("pg-meta1", `cat ${LOG} 2>/dev/null || true`);

function buildArgsWithCanaryAndCheck(
  method: PegasusMethod,
  change: (args: Record<string, unknown>) => void = () => undefined,
) {
  return pegasus.buildArgs(method, (consumer, args) => {
    Object.assign(consumer, { canary: true, shell: "/root/gate-shell" });
    args["verify"] = { pegasus: [{ run: `echo checked >> ${LOG}`, on: "pg-meta1" }] };
    change(args);
  });
}

const runUp = (args: MigrationArgs) => pegasus.scene.up(args);

/** Expects an unchanged cluster on the given ensemble, apart from the records of dropped canary tables. */
async function expectClusterOnEnsemble(side: "old" | "new"): Promise<void> {
  const now = await pegasus.readStateOnceHealthy();
  const canaries = now.tables.filter((line) => line.includes(CANARY));
  expect({ ...now, tables: now.tables.filter((line) => !line.includes(CANARY)) }).toEqual(before);
  expect(canaries.filter((line) => !line.includes(" DROPPED "))).toEqual([]);
  const wanted = pegasus.getConnectString(side);
  expect(await pegasus.readLoadedHostsLists()).toEqual([wanted, wanted]);
  if (side === "old") expect(await pegasus.hashMetaConfigs()).toEqual(originals);
}

test.each(["copy", "recover"] as const)(
  "method %s creates and drops a canary table before the fence, after the repointing and after the rollback",
  async (method) => {
    const migration = await runUp(buildArgsWithCanaryAndCheck(method));
    expect(migration.failed).toBe("");
    expect(migration.output.match(/canary: create a table/g)).toHaveLength(2);
    expect(migration.output.indexOf("canary: ")).toBeLessThan(
      migration.output.search(/set_meta_level blind|stop \(/),
    );
    expect(await readCommandLog()).toBe("checked\nchecked");
    await expectClusterOnEnsemble("new");

    const back = await pegasus.scene.destroy(buildArgsWithCanaryAndCheck(method));
    expect(back.failed).toBe("");
    expect(back.output).toContain("canary: create a table");
    await expectClusterOnEnsemble("old");
  },
);

test("a cluster that already cannot create tables is refused before any meta is touched", async () => {
  await pegasus.runPegasusShell("set_meta_level freezed");
  const processes = await Promise.all(
    pegasus.metas.map(({ name }) => pegasus.readServerPidAndStartTime(name)),
  );

  const { failed, output } = await runUp(buildArgsWithCanaryAndCheck("copy"));

  expect(failed).toMatch(/create pulumi_zookeeper_canary_\w+ -p 1 -r 3: .*ERR_STATE_FREEZED/);
  expect(failed).toContain("[move-undone]");
  expect(output).not.toMatch(/set_meta_level blind|stop \(/);
  expect(await Promise.all(pegasus.metas.map(({ name }) => pegasus.readServerPidAndStartTime(name)))).toEqual(
    processes,
  );
  await pegasus.runPegasusShell("set_meta_level steady");
  await expectClusterOnEnsemble("old");
});

test("a cluster that cannot create tables on the target stays fenced, both options are shown, and up resumes after the fix", async () => {
  const args = buildArgsWithCanaryAndCheck("copy");
  await runOnMetas("touch /root/broken");

  const { failed } = await runUp(args);

  expect(failed).toMatch(/create pulumi_zookeeper_canary_.*ERR_INVALID_STATE/);
  expect(failed).toMatch(/pegasus stays fenced.*pulumi up again.*pulumi destroy/s);
  await runOnMetas("rm /root/broken");
  expect((await runUp(args)).failed).toBe("");
  await expectClusterOnEnsemble("new");
  expect((await runUp({ ...args, active: "source" })).failed).toBe("");
  await expectClusterOnEnsemble("old");
});

test("with onFailure: rollBack, a failed canary rolls back automatically", async () => {
  const args = buildArgsWithCanaryAndCheck("copy", (args) => (args["onFailure"] = "rollBack"));
  await runOnMetas("touch /root/broken");

  const { failed } = await runUp(args);

  expect(failed).toContain("[rolled-back]");
  await expectClusterOnEnsemble("old");
  expect((await runUp({ ...args, active: "source" })).failed).toBe("");
});
