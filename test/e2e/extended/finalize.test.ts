/** Tests the end of a migration: `finalized` rules out a rollback, and only then may the source's data be deleted. */
import { ZK_DATA_DIR } from "../../lab/layout";
import { queryServerMode } from "../../lab/old-zookeeper";
import { waitForWritableTables } from "../../lab/clickhouse";
import { diffFingerprints, fingerprintDisks } from "../harness/disks";
import { expectSuccess, expectRefusal } from "../harness/expect";
import { useStage, type StackConfig } from "../harness/stage";

const stage = useStage({ targetVersion: "3.9.4" });

test("finalized rules out a rollback and allows deleting the source's data, and destroy then touches no host", async () => {
  let name = "zookeeper";
  const enableSourceCleanUp = (config: StackConfig) => {
    config["name"] = name;
    config.options["cleanUpSource"] = true;
  };
  stage.configure(enableSourceCleanUp);
  expectSuccess(await stage.pulumi.up());
  expect(await describeSourceDataPresence()).toEqual(["zk-old1: there", "zk-old2: there", "zk-old3: there"]);

  // A new name makes Pulumi create new resources. They adopt the migration, so deleting the old resources is a no-op.
  name = "renamed";
  const moved = fingerprintDisks(stage.lab.specs, LIVE_DATA_DIRECTORIES);
  stage.configure(enableSourceCleanUp);
  expect(expectSuccess(await stage.pulumi.up())).toContain(
    "no host is touched: this migration now belongs to",
  );
  expect(
    diffFingerprints(moved, fingerprintDisks(stage.lab.specs, LIVE_DATA_DIRECTORIES)).filter(
      isOutsideJournal,
    ),
  ).toEqual([]);

  stage.configure((config) => {
    enableSourceCleanUp(config);
    config.finalized = true;
  });
  const review = expectSuccess(await stage.pulumi.preview(["--diff"]));
  expect(review).toMatch(/Closes +the rollback, for good/);
  expect(review).toMatch(/no rollback --[^]*remove the old ensemble's data/);
  // The diff also shows the previous plan on the left, which is the only place where this text may appear.
  expect(review).not.toMatch(/(=>|\+ .*:) *"[^"]*rolling back means copying/);
  expectSuccess(await stage.pulumi.up());
  expect(await describeSourceDataPresence()).toEqual(["zk-old1: gone", "zk-old2: gone", "zk-old3: gone"]);

  stage.configure((config) => {
    enableSourceCleanUp(config);
    config.active = "source";
  });
  expect(expectRefusal(await stage.pulumi.up())).toMatch(/finalized/);
  stage.configure((config) => {
    enableSourceCleanUp(config);
    config.finalized = true;
  });
  const before = fingerprintDisks(stage.lab.specs, LIVE_DATA_DIRECTORIES);
  // The refused update has stored the ensemble's inputs, which depend on `finalized`. This one changes only the state.
  expectSuccess(await stage.pulumi.up());
  expectSuccess(await stage.pulumi.up(["--expect-no-changes"]));

  const output = expectSuccess(await stage.pulumi.destroy());
  expect(output).toMatch(/finalized: no host is touched/);
  expect(diffFingerprints(before, fingerprintDisks(stage.lab.specs, LIVE_DATA_DIRECTORIES))).toEqual([]);
  expect((await Promise.all(stage.new.map(queryServerMode))).sort()).toEqual([
    "follower",
    "follower",
    "leader",
  ]);
  await waitForWritableTables(stage.clickhouse);
});

/** The journal is expected to change, because it records which resource adopted the migration. */
const isOutsideJournal = (change: string) => !change.includes("/var/lib/pulumi-zookeeper");

/** The data directories of running servers, which change all the time. */
const LIVE_DATA_DIRECTORIES = [
  "/opt/zookeeper/data/version-2",
  "/opt/zookeeper/log/version-2",
  "/var/lib/clickhouse",
];

function describeSourceDataPresence(): Promise<string[]> {
  return Promise.all(
    stage.old.map(async ({ name }) => {
      const { code } = await stage.lab.host(name).exec(["test", "-e", `${ZK_DATA_DIR}/version-2`]);
      return `${name}: ${code === 0 ? "there" : "gone"}`;
    }),
  );
}
