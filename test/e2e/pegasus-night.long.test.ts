/**
 * Tests the verification of a Pegasus cluster for every outcome. With both methods, the canary and the user's commands
 * run before the fence, after the repointing and after a rollback. The tests share one lab.
 */
import type { MigrationArgs } from "../../core/migration/state/args";
import { metaList, PEGASUS_CONFIG, PEGASUS_RUN } from "../lab/pegasus-hosts";
import { PegasusScene, type ClusterLook, type Method } from "./direct/pegasus";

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
let before: ClusterLook;
let originals: string[];
beforeAll(async () => {
  pegasus = await PegasusScene.open("pegasus-single");
  const shell = SHELL.replace("@METAS@", metaList(pegasus.lab.specs)).replace(
    "@NEW@",
    pegasus.ensemble("new"),
  );
  const put = 'printf %s "$1" >/root/gate-shell; printf %s "$2" >/root/refusal; chmod +x /root/gate-shell';
  await onMetas(put, shell, REFUSAL);
  before = await pegasus.observe();
  originals = await pegasus.configs();
});
afterAll(() => pegasus?.close());
beforeEach(() => onMetas(`rm -f ${LOG} /root/broken`));

const onMetas = (script: string, ...args: string[]) =>
  Promise.all(pegasus.metas.map(({ name }) => pegasus.scene.on(name, script, ...args)));
const noted = () => pegasus.scene.on("pg-meta1", `cat ${LOG} 2>/dev/null || true`);

function night(method: Method, change: (args: Record<string, unknown>) => void = () => undefined) {
  return pegasus.args(method, (consumer, args) => {
    Object.assign(consumer, { canary: true, shell: "/root/gate-shell" });
    args["verify"] = { pegasus: [{ run: `echo checked >> ${LOG}`, on: "pg-meta1" }] };
    change(args);
  });
}

const up = (args: MigrationArgs) => pegasus.scene.up(args);

/** Expects an unchanged cluster on the given ensemble, apart from the records of dropped canary tables. */
async function expectOn(side: "old" | "new"): Promise<void> {
  const now = await pegasus.observe();
  const canaries = now.tables.filter((line) => line.includes(CANARY));
  expect({ ...now, tables: now.tables.filter((line) => !line.includes(CANARY)) }).toEqual(before);
  expect(canaries.filter((line) => !line.includes(" DROPPED "))).toEqual([]);
  const wanted = pegasus.ensemble(side);
  expect(await pegasus.hostsLists()).toEqual([wanted, wanted]);
  if (side === "old") expect(await pegasus.configs()).toEqual(originals);
}

test.each(["copy", "recover"] as const)(
  "method %s creates and drops a canary table before the fence, after the repointing and after the rollback",
  async (method) => {
    const there = await up(night(method));
    expect(there.failed).toBe("");
    expect(there.said.match(/canary: create a table/g)).toHaveLength(2);
    expect(there.said.indexOf("canary: ")).toBeLessThan(there.said.search(/set_meta_level blind|stop \(/));
    expect(await noted()).toBe("checked\nchecked");
    await expectOn("new");

    const back = await pegasus.scene.destroy(night(method));
    expect(back.failed).toBe("");
    expect(back.said).toContain("canary: create a table");
    await expectOn("old");
  },
);

test("a cluster that already cannot create tables is refused before any meta is touched", async () => {
  await pegasus.shell("set_meta_level freezed");
  const processes = await Promise.all(pegasus.metas.map(({ name }) => pegasus.processOn(name)));

  const { failed, said } = await up(night("copy"));

  expect(failed).toMatch(/create pulumi_zookeeper_canary_\w+ -p 1 -r 3: .*ERR_STATE_FREEZED/);
  expect(failed).toContain("[move-undone]");
  expect(said).not.toMatch(/set_meta_level blind|stop \(/);
  expect(await Promise.all(pegasus.metas.map(({ name }) => pegasus.processOn(name)))).toEqual(processes);
  await pegasus.shell("set_meta_level steady");
  await expectOn("old");
});

test("a cluster that cannot create tables on the target stays fenced, both options are shown, and up resumes after the fix", async () => {
  const args = night("copy");
  await onMetas("touch /root/broken");

  const { failed } = await up(args);

  expect(failed).toMatch(/create pulumi_zookeeper_canary_.*ERR_INVALID_STATE/);
  expect(failed).toMatch(/pegasus stays fenced.*pulumi up again.*pulumi destroy/s);
  await onMetas("rm /root/broken");
  expect((await up(args)).failed).toBe("");
  await expectOn("new");
  expect((await up({ ...args, active: "source" })).failed).toBe("");
  await expectOn("old");
});

test("with onFailure: rollBack, a failed canary rolls back automatically", async () => {
  const args = night("copy", (args) => (args["onFailure"] = "rollBack"));
  await onMetas("touch /root/broken");

  const { failed } = await up(args);

  expect(failed).toContain("[rolled-back]");
  await expectOn("old");
  expect((await up({ ...args, active: "source" })).failed).toBe("");
});
