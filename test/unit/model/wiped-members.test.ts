/** Servers of the source lose their data while they are fenced. Starting them again must never elect an empty leader. */
import { acceptPrintedLosses, runPulumiUp, type Command } from "./operator";
import { prepareCluster, SCENARIOS } from "./scenarios";
import {
  copyCluster,
  getLeader,
  getMembers,
  isPinned,
  isServing,
  LAYOUTS,
  type Cluster,
  type ServerMachine,
} from "./cluster";
import { countWrites } from "./invariants";
import { readLossTokens } from "../../loss-tokens";

const SNAPSHOT = SCENARIOS.find(
  ({ strategy, hasConsumer, to }) => strategy === "snapshot" && !hasConsumer && to === "target",
)!;

function wipeServerData(server: ServerMachine): void {
  const { dataDir, dataLogDir } = LAYOUTS[server.side];
  for (const folder of [dataDir, dataLogDir]) {
    server.disk.remove(`${folder}/version-2`);
    server.disk.makeDirectory(`${folder}/version-2`);
  }
  server.process = undefined;
}

const countWritesPerSourceServer = (cluster: Cluster) =>
  getMembers(cluster, "source").map((server) => (isServing(server) ? countWrites(server) : "not serving"));

describe("an undo", () => {
  const undo: Command = { ...SNAPSHOT, active: "source" };
  let fenced: Cluster;
  let leader: string;

  beforeAll(async () => {
    const cluster = await prepareCluster(SNAPSHOT);
    leader = getLeader(cluster, "source")!.name;
    const atCrashPoint = () => {
      if (getMembers(cluster, "source").every(isPinned)) fenced ??= copyCluster(cluster);
    };
    await runPulumiUp(cluster, { ...SNAPSHOT, active: "target", atCrashPoint });
    for (const server of getMembers(fenced, "source")) server.process = undefined;
  });

  /** Copies the fenced cluster, and wipes the data of the source leader and of all but `survivors` of its followers. */
  function wipeAllButSurvivors(survivors: number): Cluster {
    const cluster = copyCluster(fenced);
    const members = getMembers(cluster, "source");
    const kept = members.filter(({ name }) => name !== leader).slice(2 - survivors);
    for (const server of members) if (!kept.includes(server)) wipeServerData(server);
    return cluster;
  }

  test("lets one empty member join the others", async () => {
    const cluster = wipeAllButSurvivors(2);
    expect(await runPulumiUp(cluster, undo)).toBeUndefined();
    expect(countWritesPerSourceServer(cluster)).toEqual(Array(3).fill(cluster.acknowledged));
  });

  test("starts an empty majority only with consent, and then with the data of the last member", async () => {
    const cluster = wipeAllButSurvivors(1);
    const refusal = await runPulumiUp(cluster, undo);
    expect(refusal).toMatch(/The source would continue from zxid 0x\w+ on zk-old\d, and every later write/);
    expect(countWritesPerSourceServer(cluster)).toEqual(Array(3).fill("not serving"));
    expect(await runPulumiUp(cluster, acceptPrintedLosses(undo, refusal))).toBeUndefined();
    expect(countWritesPerSourceServer(cluster)).toEqual(Array(3).fill(cluster.acknowledged));
  });

  test("starts nothing if every member is empty, until that is accepted", async () => {
    const cluster = wipeAllButSurvivors(0);
    const refusal = await runPulumiUp(cluster, undo);
    expect(refusal).toContain("The source would continue with an EMPTY tree");
    expect(getMembers(cluster, "source").filter(({ process }) => process)).toEqual([]);
    expect(await runPulumiUp(cluster, acceptPrintedLosses(undo, refusal))).toBeUndefined();
    expect(getMembers(cluster, "source").filter(isServing)).toHaveLength(3);
  });

  test("does not count on the data of an unreachable member", async () => {
    const cluster = wipeAllButSurvivors(2);
    const lost = getMembers(cluster, "source").find(({ name }) => name !== leader)!;
    lost.outage = "powered off";
    expect(await runPulumiUp(cluster, undo)).toContain(
      `${leader} has no data, ${lost.name} could not be checked`,
    );
    expect(countWritesPerSourceServer(cluster)).toEqual(Array(3).fill("not serving"));
  });
});

test("a rollback to the source's own files starts an empty majority only with consent, after the member with data", async () => {
  const cluster = await prepareCluster(SNAPSHOT);
  const writesAtFence = cluster.acknowledged;
  expect(await runPulumiUp(cluster, { ...SNAPSHOT, active: "target" })).toBeUndefined();
  for (const server of [...getMembers(cluster, "target"), ...getMembers(cluster, "source").slice(0, 2)])
    wipeServerData(server);
  const rollback: Command = { ...SNAPSHOT, active: "source" };

  const [ofTarget] = readLossTokens(await runPulumiUp(cluster, rollback));
  const partly: Command = { ...rollback, configure: (args) => ({ ...args, acceptLoss: ofTarget }) };
  const refusal = await runPulumiUp(cluster, partly);
  expect(refusal).toContain("zk-old1 has no data, zk-old2 has no data");
  // The printed command keeps the first token.
  const [, acceptLoss] = /options.acceptLoss (\w+,\w+) /.exec(refusal ?? "") ?? [];
  expect(
    await runPulumiUp(cluster, { ...rollback, configure: (args) => ({ ...args, acceptLoss }) }),
  ).toBeUndefined();
  expect(countWritesPerSourceServer(cluster)).toEqual(Array(3).fill(writesAtFence));
});
