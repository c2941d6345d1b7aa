/** Changes of an ensemble of 3.7.1 whose clients introduce ACLs (ZOOKEEPER-4846), with the real Pulumi CLI. */
import { setTimeout as sleep } from "node:timers/promises";
import { RECOMMENDED_VERSION } from "../../../core/zookeeper/config/releases";
import { countWrongAcls, createFiller, Tenants } from "../../tenants";
import { connectToServer } from "../cutover/ledger";
import { expectRefusal, expectSuccess } from "../harness/expect";
import { getReleaseArgs, queryMembers } from "../harness/members";
import { useStage } from "../harness/stage";

const stage = useStage({ scenario: "zookeeper", znodes: 0, targetVersion: "3.7.1" });
const tenants = new Tenants();

function configureTarget(settings: object, zooCfg: object = {}): void {
  stage.configure((config) => {
    for (const key of Object.keys(config)) if (!["ssh", "target"].includes(key)) delete config[key];
    Object.assign(config["target"] as object, { zooCfg: { snapCount: 1_000, ...zooCfg } }, settings);
  });
}

async function expectAclsIntact(): Promise<void> {
  const counts: number[] = [];
  for (const { address } of stage.new) {
    const client = await connectToServer(address);
    counts.push(await countWrongAcls(client, tenants).finally(() => client.close()));
  }
  expect(counts).toEqual([0, 0, 0]);
}

/** Each restart disconnects the client, which then goes on at the next server. */
async function whileTenantsArrive<Result>(work: () => Promise<Result>): Promise<Result> {
  let isDone = false;
  const addTenants = async (address: string) => {
    const client = await connectToServer(address);
    await tenants.addWhile(client, () => !isDone, { pauseMs: 40 }).finally(() => client.close());
  };
  const keepAdding = async () => {
    for (let turn = 0; !isDone; turn++)
      await addTenants(stage.new[turn % stage.new.length]!.address).catch(() => sleep(200));
  };
  const [result] = await Promise.all([work().finally(() => (isDone = true)), keepAdding()]);
  return result;
}

test("a rolling change keeps every ACL, although the servers' snapshots lack some", async () => {
  configureTarget({});
  expectSuccess(await stage.pulumi.up());
  const client = await connectToServer(stage.new[0]!.address);
  await createFiller(client);
  await tenants.addWhile(client, () => tenants.count < 3_000);
  await client.close();
  await expectAclsIntact();
  // Clients count as having paused after five seconds.
  await sleep(5_000);

  configureTarget({}, { maxClientCnxns: 400 });
  const output = expectSuccess(await stage.pulumi.up());
  await expectAclsIntact();
  expect(output).toContain("repaired the ACLs of");
});

test("while tenants keep arriving, a change on 3.7.1 is refused, and the advised upgrade keeps every ACL", async () => {
  const release = await getReleaseArgs(RECOMMENDED_VERSION);
  const client = await connectToServer(stage.new[0]!.address);
  await client.create("/private", null, { acl: [{ perms: 31, scheme: "digest", id: "app:hash" }] });
  await client.close();
  await whileTenantsArrive(async () => {
    configureTarget({}, { maxClientCnxns: 500 });
    expect(expectRefusal(await stage.pulumi.up())).toContain("[restart-damages-acls]");
    configureTarget(release, { maxClientCnxns: 500 });
    expect(expectRefusal(await stage.pulumi.preview())).toMatch(/"\/private".*\[exists-needs-read\]/s);
    configureTarget({ ...release, notInherited: ["existsWithoutRead"] }, { maxClientCnxns: 500 });
    expectSuccess(await stage.pulumi.up());
  });
  const members = await queryMembers(
    stage.lab,
    stage.new.map(({ name }) => name),
  );
  expect(members.map(({ version }) => version)).toEqual(stage.new.map(() => RECOMMENDED_VERSION));
  await expectAclsIntact();
});
