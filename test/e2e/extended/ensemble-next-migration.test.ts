/** A stack with only a target installs an ensemble, which later becomes the source of another migration. */
import { ensureEnsemble } from "../../../core/operations/ensemble/ensure";
import { moveData } from "../../../core/operations/migration/move";
import { buildLabArguments } from "../../lab/arguments";
import { formatLabConnectString } from "../../lab/layout";
import { discoverMigrationArgs } from "../direct/discovered";
import { withZooKeeperSession } from "../direct/tree";
import { expectRefusal, expectSuccess } from "../harness/expect";
import { getReleaseArgs, NEWEST_VERSION, queryMembers } from "../harness/members";
import { useStage } from "../harness/stage";

const stage = useStage({ scenario: "spares", systemd: true, znodes: 0 });
const FIRST = ["zk-new1", "zk-new2", "zk-new3"];
const NEXT = ["app1", "app2", "app3"];
const caller = { log: () => undefined };

test("a stack with only a target installs an ensemble, and status reports its drift", async () => {
  configureFirstStack();
  expectSuccess(await stage.pulumi.up());
  await withZooKeeperSession(stage.lab.inventory.new, (client) => client.create("/kept", ""));
  const javaEnv = "/opt/zookeeper/apache-zookeeper-3.7.1-bin/conf/java.env";
  await stage.lab.host("zk-new2").exec(["sh", "-c", `echo '# edited' >>${javaEnv}`]);
  const { code, stdout } = await stage.runCli("status");
  expect([code, stdout]).toEqual([1, expect.stringContaining(`zk-new2: ${javaEnv} was changed`)]);
});

test("a value that is no number is refused, and a server that does not start gets its previous files back", async () => {
  configureFirstStack({ zooCfg: { maxSessionTimeout: "60s" } });
  expect(expectRefusal(await stage.pulumi.preview())).toContain("[setting-not-a-number]");
  configureFirstStack({ zooCfg: { peerType: "unknown" } });
  const output = expectRefusal(await stage.pulumi.up());
  expect(output).toMatch(
    /The end of the log of zk-new\d:.*Unrecognised peertype.*has its previous files back/s,
  );
  expect(await countServing(FIRST)).toBe(3);
  configureFirstStack();
  expectSuccess(await stage.pulumi.up());
});

test("while the next migration can be rolled back, the first stack neither starts, upgrades nor removes its servers", async () => {
  await runNextMigration({ finalized: false });
  configureFirstStack({ zooCfg: { snapCount: 50_000 } });
  expect(expectSuccess(await stage.pulumi.up())).toContain("left stopped: zk-new1, zk-new2, zk-new3");
  configureFirstStack(await getReleaseArgs(NEWEST_VERSION));
  expect(expectRefusal(await stage.pulumi.preview())).toContain("[change-before-finalize]");
  expect(expectRefusal(await stage.pulumi.destroy())).toContain("[ensemble-in-migration]");
  expect((await stage.runCli("status")).stdout).toContain("the servers stay stopped");
});

test("once the next migration is finalized, destroying the first stack leaves the data serving", async () => {
  await runNextMigration({ finalized: true });
  expectSuccess(await stage.pulumi.destroy());
  expect([await countServing(FIRST), await countServing(NEXT)]).toEqual([0, 3]);
  const connectString = formatLabConnectString(NEXT.map((name) => stage.lab.host(name).spec));
  expect(await withZooKeeperSession(connectString, (client) => client.children("/"))).toContain("kept");
});

function configureFirstStack(change: object = {}): void {
  const { ssh, target } = stage.buildConfig();
  stage.pulumi.configure({ ssh, target: { ...(target as object), ...change } });
}

/** Does what `pulumi up` does in a second stack, whose source names only the hosts of the first ensemble. */
async function runNextMigration({ finalized }: { readonly finalized: boolean }): Promise<void> {
  const { inventory } = stage.lab;
  const written = buildLabArguments(inventory);
  const hosts = NEXT.map((name) => {
    const { address, sshPort, hostKey, user, keyPath } = inventory.hosts[name]!;
    return [
      name,
      { connection: { host: address, port: sshPort, hostKey, user, privateKeyFile: keyPath } },
    ] as const;
  });
  const target = { ...written.target, hosts: Object.fromEntries(hosts), metrics: false };
  const args = await discoverMigrationArgs({
    ...written,
    source: { hosts: written.target.hosts },
    target,
    finalized,
  });
  await ensureEnsemble(args.target, caller);
  await moveData(args, "target", caller);
}

async function countServing(names: readonly string[]): Promise<number> {
  return (await queryMembers(stage.lab, names)).filter(({ mode }) => mode !== undefined).length;
}
