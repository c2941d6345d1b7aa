/**
 * This checkout operates a stack of 0.6.0, or of the earlier release in `PULUMI_ZOOKEEPER_RELEASE`. Each group has its own
 * lab, and within a group, each test continues from the state that the previous test left.
 */
import { lt } from "semver";
import { findRelease } from "../../lab/releases";
import { runOrThrow } from "../../lab/shell";
import { expectSuccess } from "../harness/expect";
import { useStage, type Stage } from "../harness/stage";
import {
  chooseRelease,
  expectFinalized,
  expectStatusOk,
  listLeftovers,
  waitForForwardedClients,
} from "./upgraded-stack";

/** Prints the servers' pids, and the time of the last change and the checksum of each installed file. */
const DESCRIBE_INSTALLATION_SCRIPT = `
pgrep java
for file in /opt/zookeeper/*/conf/* /opt/zookeeper/data/myid* /etc/systemd/system/zookeeper.service; do
  if [ -f "$file" ]; then echo "$(stat -c %y "$file") $(sha256sum "$file")"; fi
done`;

const release = chooseRelease("0.6.0");

describe("open, then rolled back", () => {
  // The stored fixtures have no rehearsal, so only this group opens a journal that has one.
  const stack = useEarlyStack({ hasClickHouse: true, rehearses: true });

  test(`${release} migrates`, () => stack.migrateUnderLoad());

  test("status and the preview accept the stack, and a rollback", async () => {
    await stack.upgrade();
    await expectStatusOk(stack.stage, { active: "target" });
    expectSuccess(await stack.stage.pulumi.preview());
    expect(await stack.stage.runCli("status", "--rollback")).toMatchObject({ code: 0 });
  });

  test("the rollback keeps every write, and removes the earlier release's forwarding", async () => {
    await stack.move("source");
    expect(await listLeftovers(stack.stage, stack.stage.old)).toEqual([]);
  });
});

describe("open, then finalized", () => {
  const stack = useEarlyStack();

  test(`${release} migrates`, () => stack.migrateWithLoadPaused());

  test("finalizing removes the earlier release's forwarding, and leaves only the target running", async () => {
    await stack.upgrade();
    await stack.finalize();
    await expectFinalized(stack.stage);
  });
});

describe("at rest after a rollback", () => {
  const stack = useEarlyStack({ hasClickHouse: true });

  test(`${release} migrates and rolls back`, async () => {
    await stack.migrateUnderLoad();
    await stack.move("source");
  });

  test("the stack opens without a restart or a changed file", async () => {
    await expectUpgradeChangesNothing(stack);
    await expectStatusOk(stack.stage, { active: "source" });
  });

  test("a second migration keeps every write", () => stack.migrateAgain());
});

describe("at rest after finalizing", () => {
  const stack = useEarlyStack();

  test(`${release} migrates and finalizes`, async () => {
    await stack.migrateWithLoadPaused();
    await stack.finalize();
  });

  test("the stack opens without a restart or a changed file", async () => {
    await expectUpgradeChangesNothing(stack);
    await expectStatusOk(stack.stage, { active: "target", finalized: true });
    await stack.stage.expectNoWritesLost("new");
  });
});

type EarlyStack = ReturnType<typeof useEarlyStack>;

/** Registers the hooks of a lab with a stack of the release. Without ClickHouse, the stack has no consumer. */
function useEarlyStack({ hasClickHouse = false, rehearses = false } = {}) {
  const scenario = hasClickHouse ? "clickhouse" : "zookeeper";
  // These releases predate today's recommended ZooKeeper, and installed 3.7.1 by default.
  const stage = useStage({ release, scenario, systemd: true, targetVersion: "3.7.1" });
  const keys: Record<string, unknown> = {};
  const targetKeys: Record<string, unknown> = {};
  const configure = (changes: object = {}) => {
    Object.assign(keys, changes);
    stage.configure(
      (config) => Object.assign(config, keys, { target: { ...(config["target"] as object), ...targetKeys } }),
      { withLoad: hasClickHouse, rehearses },
    );
  };
  const move = async (active: "source" | "target") => {
    configure({ active });
    expectSuccess(await stage.pulumi.up());
    await stage.expectNoWritesLost(active === "source" ? "old" : "new");
  };
  return {
    stage,
    move,
    /** Needs ClickHouse, whose `writers` commands repoint the load. */
    async migrateUnderLoad() {
      await stage.startLoad();
      await move("target");
    },
    /** `repoint` also pauses the load, so it never uses the forwarding, which would delay finalizing by a minute. */
    async migrateWithLoadPaused() {
      const load = await stage.startLoad({ inserts: 0 });
      await load.sendCommand(`repoint ${stage.lab.inventory.new}`);
      configure({ active: "target" });
      expectSuccess(await stage.pulumi.up());
      await load.sendCommand("resume");
      await stage.expectNoWritesLost("new");
    },
    /** A new move is checked by today's rules. They refuse a target of 0.5.0 or earlier, and name the setting that it lacks. */
    async migrateAgain() {
      const { version } = await findRelease(release);
      if (lt(version, "0.6.0")) targetKeys["zooCfg"] = { "closeSessionTxn.enabled": "false" };
      await move("target");
    },
    async finalize() {
      await waitForForwardedClients(stage);
      configure({ finalized: true });
      expectSuccess(await stage.pulumi.up());
      await stage.expectNoWritesLost("new");
    },
    async upgrade() {
      await stage.upgradeToCheckout();
      configure();
    },
  };
}

/** A refresh comes last, because only that compares the installed files with what this checkout would write. */
async function expectUpgradeChangesNothing(stack: EarlyStack): Promise<void> {
  const { pulumi } = stack.stage;
  const before = await describeInstallations(stack.stage);
  expect(before["zk-new1"]).toContain("/conf/java.env");
  await stack.upgrade();
  expectSuccess(await pulumi.preview());
  expectSuccess(await pulumi.up());
  expectSuccess(await pulumi.up(["--refresh"]));
  expect(await describeInstallations(stack.stage)).toEqual(before);
}

async function describeInstallations(stage: Stage): Promise<Record<string, string>> {
  const describeHost = async (name: string) =>
    [
      name,
      await runOrThrow(stage.lab.host(name).buildNsenterCommand(["sh", "-c", DESCRIBE_INSTALLATION_SCRIPT])),
    ] as const;
  return Object.fromEntries(
    await Promise.all([...stage.old, ...stage.new].map(({ name }) => describeHost(name))),
  );
}
