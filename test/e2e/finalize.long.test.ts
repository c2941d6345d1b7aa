/** Tests the end of a migration: `finalized` rules out a rollback, and only then may the source's data be deleted. */
import { ZK_DATA_DIR } from "../lab/layout";
import { modeOf } from "../lab/old-zookeeper";
import { untilWritable } from "../lab/clickhouse";
import { changesOf, disksOf } from "./harness/disks";
import { ended, refused } from "./harness/expect";
import { useStage, type StackConfig } from "./harness/stage";

const stage = useStage({ targetVersion: "3.9.4" });

test("finalized rules out a rollback and allows deleting the source's data, and destroy then touches no host", async () => {
  let name = "zookeeper";
  const cleaning = (config: StackConfig) => {
    config["name"] = name;
    config.options["cleanUpSource"] = true;
  };
  stage.configure(cleaning);
  ended(await stage.pulumi.up());
  expect(await oldData()).toEqual(["zk-old1: there", "zk-old2: there", "zk-old3: there"]);

  // A new name makes Pulumi create new resources. They adopt the migration, so deleting the old resources is a no-op.
  name = "renamed";
  const moved = disksOf(stage.lab.specs, SERVERS_OWN);
  stage.configure(cleaning);
  expect(ended(await stage.pulumi.up())).toContain("no host is touched: this migration now belongs to");
  expect(changesOf(moved, disksOf(stage.lab.specs, SERVERS_OWN)).filter(isNoJournal)).toEqual([]);

  stage.configure((config) => {
    cleaning(config);
    config.finalized = true;
  });
  const review = ended(await stage.pulumi.preview(["--diff"]));
  expect(review).toMatch(/Closes +the rollback, for good/);
  expect(review).toMatch(/no rollback --[^]*remove the old ensemble's data/);
  // The diff also shows the previous plan on the left, which is the only place where this text may appear.
  expect(review).not.toMatch(/(=>|\+ .*:) *"[^"]*rolling back means copying/);
  ended(await stage.pulumi.up());
  expect(await oldData()).toEqual(["zk-old1: gone", "zk-old2: gone", "zk-old3: gone"]);

  stage.configure((config) => {
    cleaning(config);
    config.active = "source";
  });
  expect(refused(await stage.pulumi.up())).toMatch(/finalized/);
  stage.configure((config) => {
    cleaning(config);
    config.finalized = true;
  });
  ended(await stage.pulumi.up(["--expect-no-changes"]));

  const before = disksOf(stage.lab.specs, SERVERS_OWN);
  const said = ended(await stage.pulumi.destroy());
  expect(said).toMatch(/finalized: no host is touched/);
  expect(changesOf(before, disksOf(stage.lab.specs, SERVERS_OWN))).toEqual([]);
  expect((await Promise.all(stage.new.map(modeOf))).sort()).toEqual(["follower", "follower", "leader"]);
  await untilWritable(stage.clickhouse);
});

/** The journal is expected to change, because it records which resource adopted the migration. */
const isNoJournal = (change: string) => !change.includes("/var/lib/pulumi-zookeeper");

/** The data directories of running servers, which change all the time. */
const SERVERS_OWN = ["/opt/zookeeper/data/version-2", "/opt/zookeeper/log/version-2", "/var/lib/clickhouse"];

function oldData(): Promise<string[]> {
  return Promise.all(
    stage.old.map(async ({ name }) => {
      const { code } = await stage.lab.host(name).exec(["test", "-e", `${ZK_DATA_DIR}/version-2`]);
      return `${name}: ${code === 0 ? "there" : "gone"}`;
    }),
  );
}
