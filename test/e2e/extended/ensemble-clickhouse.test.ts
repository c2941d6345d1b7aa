/** Replaces members of an ensemble that ClickHouse uses, once the migration is finalized. */
import { queryConnectedZooKeeper } from "../../lab/clickhouse";
import { ZK_CLIENT_PORT } from "../../lab/layout";
import type { Load } from "../../lab/load/process";
import { expectRefusal, expectSuccess } from "../harness/expect";
import { buildHostsArg, getReleaseArgs, NEWEST_VERSION, queryMembers } from "../harness/members";
import { useStage } from "../harness/stage";

const stage = useStage({ scenario: "clickhouse-spares", znodes: 0 });

let members = ["zk-new1", "zk-new2", "zk-new3"];
let load: Load;
/** No statement may fail from this time on. */
let undisturbedSince = 0;

test("an upgrade, more members and a stack without its source are refused until the migration is finalized", async () => {
  configure();
  expectSuccess(await stage.pulumi.up());
  configure({ ...(await getReleaseArgs(NEWEST_VERSION)) });
  expect(expectRefusal(await stage.pulumi.preview())).toMatch(
    /version: .* is refused.*\[change-before-finalize\]/s,
  );
  configure({ hosts: buildHostsArg(stage.lab, [...members, "app1"]) });
  expect(expectRefusal(await stage.pulumi.preview())).toContain("[members-fixed-until-finalized]");
  const { ssh, target } = stage.buildConfig();
  stage.pulumi.configure({ ssh, target });
  expect(expectRefusal(await stage.pulumi.preview())).toContain("[source-removed-early]");
});

test("a dead member is replaced after finalizing without it, and ClickHouse follows", async () => {
  load = await stage.startUnpausedLoad();
  const dead = (await queryMembers(stage.lab, members)).find(({ mode }) => mode === "follower")!.name;
  await stage.lab.host(dead).kill();
  configure({}, { finalized: true });
  expectSuccess(await stage.pulumi.up());
  members = [...members.filter((name) => name !== dead), "app1"];
  configure({}, { finalized: true });
  expect(expectSuccess(await stage.pulumi.up())).toContain("it loses its vote");
  // Both survivors have restarted together, so statements may have failed. No acknowledged row may be missing.
  await load.waitForWrites();
  undisturbedSince = Date.now();

  await expectClickHouseUndisturbed();
  expectSuccess(await stage.pulumi.preview(["--expect-no-changes"]));
});

test("ClickHouse is repointed before a running member is removed", async () => {
  const used = await queryConnectedZooKeeper(stage.clickhouse[0]!);
  const removed = members.find((name) => getAddress(name) === used)!;
  members = [...members.filter((name) => name !== removed), "app2"];
  configure({}, { finalized: true });
  const preview = expectSuccess(await stage.pulumi.preview());
  expect(preview).toMatch(new RegExp(`Add +app2.*Repoint .*Remove +${removed}`, "s"));
  expectSuccess(await stage.pulumi.up());

  await expectClickHouseUndisturbed();
  const { code, stdout } = await stage.runCli("status");
  expect([code, stdout]).toEqual([0, expect.stringMatching(/Quorum +3 of 3 members serve/)]);
});

function configure(target: object = {}, stack: object = {}): void {
  stage.configure((config) => {
    Object.assign(config["target"] as object, { hosts: buildHostsArg(stage.lab, members) }, target);
    Object.assign(config, stack);
  });
}

function getAddress(name: string): string {
  return `${stage.lab.host(name).spec.address}:${ZK_CLIENT_PORT}`;
}

async function expectClickHouseUndisturbed(): Promise<void> {
  await load.waitForWrites();
  const addresses = members.map(getAddress);
  for (const host of stage.clickhouse) {
    expect(addresses).toContain(await queryConnectedZooKeeper(host));
    const { stdout } = await stage.lab
      .host(host.name)
      .exec(["grep", "-rh", "<host>", "/etc/clickhouse-server"]);
    for (const name of members) expect(stdout).toContain(stage.lab.host(name).spec.address);
  }
  const { missing } = await load.verify(stage.lab.inventory, addresses.join());
  expect({ missing, failures: load.getStatementStats(undisturbedSince).failures }).toEqual({
    missing: [],
    failures: [],
  });
}
