/** One of three members dies after the cutover. The migration is finalized, the member is replaced, and its host returns. */
import { ensureEnsemble } from "../../../core/migration/operations/install";
import { moveData } from "../../../core/migration/operations/move";
import { observeStatus } from "../../../core/migration/operations/status";
import { formatServiceCommand } from "../../../core/zookeeper/server/build-ensemble";
import { formatLabConnectString } from "../../lab/layout";
import { SessionWriter } from "../../lab/load/session-writer";
import { waitForLabQuorum } from "../../lab/old-zookeeper";
import { pollUntil } from "../../lab/wait";
import { discoverMigrationArgs } from "../direct/discovered";
import { captureRun, Scene } from "../direct/scene";
import { queryMembers } from "../harness/members";

const SURVIVORS = ["zk-new1", "zk-new2"];
const [FORMER, NEWCOMER] = ["zk-new3", "app1"] as const;

let scene: Scene;

beforeAll(async () => {
  scene = await Scene.open("spares", { znodes: 10 });
  expect((await scene.migrate()).failed).toBe("");
});

afterAll(() => scene.close());

test("the dead member cannot be replaced until the migration is finalized, which needs only the others", async () => {
  await scene.lab.host(FORMER).kill();
  await waitForLabQuorum(getSpecs(SURVIVORS));
  const { target } = await discoverReplaced();
  const options = { previousHosts: scene.buildTargetArgs().hosts };
  const { failed } = await captureRun((log) => ensureEnsemble(target, { log }, options));
  expect(failed).toContain("[members-fixed-until-finalized]");
  const args = await discoverMigrationArgs({ ...scene.buildRawArgs(), finalized: true });
  expect((await captureRun((log) => moveData(args, "target", { log }))).failed).toBe("");
});

test("the replacement keeps every write and the session", async () => {
  const { target } = await discoverReplaced();
  const writer = await SessionWriter.start(formatLabConnectString(getSpecs(SURVIVORS)), { keep: 5000 });
  const options = { previousHosts: scene.buildTargetArgs().hosts };
  const { failed } = await captureRun((log) => ensureEnsemble(target, { log }, options));
  const { longestGapMs, missing, lost } = await writer.end();
  console.log(`replace a dead member of 3: longest wait ${longestGapMs} ms`);
  expect({ failed, missing, lost }).toEqual({ failed: "", missing: [], lost: "" });
});

test("status is critical while the former member runs", async () => {
  await scene.lab.host(FORMER).start();
  const start = formatServiceCommand(scene.buildTargetArgs(), "start");
  await scene.runOnHost(FORMER, `find /opt/zookeeper -name '*.pid' -delete; ${start}`);
  await waitForLabQuorum(getSpecs([...SURVIVORS, FORMER]));
  const { findings } = await observeStatus(await discoverReplaced());
  expect(findings).toContainEqual(
    expect.objectContaining({ level: "critical", text: expect.stringContaining("former member with id 3") }),
  );
});

test("a leader that only the former member follows loses its quorum", async () => {
  const leader = (await queryMembers(scene.lab, SURVIVORS)).find(({ mode }) => mode === "leader")!.name;
  const others = [...SURVIVORS, NEWCOMER].filter((name) => name !== leader);
  for (const name of [leader, FORMER])
    for (const { address } of getSpecs(others))
      await scene.runOnHost(name, `ip route add blackhole ${address}`);
  const readModes = async (names: readonly string[]) =>
    (await queryMembers(scene.lab, names)).flatMap(({ mode }) => mode ?? []).sort();
  await pollUntil(
    "only the other two members serve",
    async () => {
      const [minority, majority] = await Promise.all([readModes([leader, FORMER]), readModes(others)]);
      return minority.length === 0 && majority.join() === "follower,leader"
        ? undefined
        : `${minority.join()} beside ${majority.join()}`;
    },
    120_000,
  );
  expect(await readModes([leader, FORMER])).toEqual([]);
});

function getSpecs(names: readonly string[]) {
  return names.map((name) => scene.lab.host(name).spec);
}

function discoverReplaced() {
  const hosts = [...SURVIVORS, NEWCOMER].map((name) => {
    const { address, sshPort, hostKey, user, keyPath } = scene.lab.inventory.hosts[name]!;
    return [
      name,
      { connection: { host: address, port: sshPort, hostKey, user, privateKeyFile: keyPath } },
    ] as const;
  });
  return discoverMigrationArgs(
    scene.buildRawArgs(({ target }) => Object.assign(target, { hosts: Object.fromEntries(hosts) })),
  );
}
