/**
 * Migrates live under load with one of three source hosts dead, switches that host on again, and rolls back. Each test
 * continues from the state that the previous test left.
 */
import type { ActiveSide } from "../../../core/engine/operation";
import { formatLabConnectString, type HostSpec } from "../../lab/layout";
import { queryServerMode, waitForLabQuorum } from "../../lab/old-zookeeper";
import { pollUntil } from "../../lab/wait";
import { Ledger } from "../cutover/ledger";
import { Scene } from "../direct/scene";
import { createZnodes, readChildren, readTree } from "../direct/tree";

const DEAD = "zk-old2";
const WRITE_TIMEOUT_MS = 30_000;

let scene: Scene;
let dead: HostSpec;
let survivors: HostSpec[];
let ledger: Ledger | undefined;

beforeAll(async () => {
  scene = await Scene.open("zookeeper");
  dead = scene.lab.host(DEAD).spec;
  survivors = scene.lab.oldEnsemble.filter(({ name }) => name !== DEAD);
  await scene.lab.host(DEAD).kill();
  await waitForLabQuorum(survivors);
});
afterEach(() => ledger?.stop());
afterAll(() => scene?.close());

const buildArgs = (active: ActiveSide) =>
  scene.buildArgs((input) => {
    delete input.source.hosts[DEAD];
    input.source["lost"] = { [DEAD]: dead.address };
    Object.assign(input, { active, acceptForeignClients: true });
  });

function waitForMode(pattern: RegExp): Promise<void> {
  return pollUntil(
    `${DEAD} answers ${pattern}`,
    async () => {
      const mode = await queryServerMode(dead);
      return pattern.test(mode) ? undefined : mode;
    },
    120_000,
  );
}

test("the migration is live, and loses no acknowledged write", async () => {
  await createZnodes(formatLabConnectString(survivors), "/ledger", 0);
  const addresses = [...survivors, ...scene.newEnsemble].map(({ address }) => address);
  ledger = new Ledger("/ledger", addresses);
  await ledger.waitForWrite(WRITE_TIMEOUT_MS);

  const { failed, output } = await scene.up(buildArgs("target"));

  expect(failed).toBe("");
  expect(output).toMatch(/replicate from zk-old\d until caught up/);
  await ledger.waitForWrite(WRITE_TIMEOUT_MS);
  await ledger.stop();
  expect(await ledger.listLost(() => readChildren(scene.lab.inventory.new, "/ledger"))).toEqual([]);
  expect(ledger.listOutOfOrder()).toEqual([]);
});

test("the host comes back without a quorum, and after the rollback syncs from the other members", async () => {
  await scene.lab.host(DEAD).start();
  await waitForMode(/not currently serving/);
  await createZnodes(scene.lab.inventory.new, "/written-on-target", 3);
  const written = await readTree(scene.lab.inventory.new);
  expect(await queryServerMode(dead)).toMatch(/not currently serving/);

  expect(await scene.up(buildArgs("source"))).toMatchObject({ failed: "" });

  await waitForMode(/^follower$/);
  expect(await readTree(formatLabConnectString([dead]))).toEqual(written);
});
