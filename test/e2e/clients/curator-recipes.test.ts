/**
 * Curator's locks, elections and service discovery, whose sessions end abruptly, through a migration and a rollback with
 * the default options. The clients pause for each cutover, so that the trees on both sides of it can be compared.
 */
import { ZK_DATA_DIR, ZK_DATA_LOG_DIR } from "../../lab/layout";
import { pollUntil } from "../../lab/wait";
import { Judge, listDifferences, REPLAYED_FIELDS, type Tree, type TreeLocation } from "../../workload/judge";
import { Witness, type WitnessReport } from "../clients/real-clients";
import { runWithFaultBetweenSteps } from "../direct/faults";
import { afterStep } from "../direct/run-points";
import { Scene } from "../direct/scene";

const FREQUENT_EXPIRY = "-Dznode.container.checkIntervalMs=500";
const VISITS_WHILE_REPLICATING = 60;

let scene: Scene;
let witness: Witness;
let judge: Judge;
beforeAll(async () => {
  scene = await Scene.openWithoutTarget({ scenario: "zookeeper", sourceVersion: "3.7.1", metrics: false });
  await scene.restartSourceWithSettings({ flags: FREQUENT_EXPIRY });
  await scene.installTarget(buildArgs().target);
  judge = new Judge();
  witness = await Witness.startAbruptRecipes(scene.lab.inventory.old);
}, 900_000);
afterAll(() => {
  witness?.kill();
  judge?.stop();
  return scene?.close();
});

function buildArgs(active = "target") {
  return scene.buildArgs((args) => {
    Object.assign(args, { active });
    Object.assign(args.target, {
      startsWithData: true,
      jvm: { ...(args.target["jvm"] as object), flags: [FREQUENT_EXPIRY] },
    });
  });
}

async function locateTree(side: string): Promise<TreeLocation> {
  const host = scene.lab.host(
    await (side === "source" ? scene.findSourceLeader() : scene.findTargetLeader()),
  );
  return {
    servers: `${host.spec.address}:2181`,
    dataDir: host.toMachinePath(ZK_DATA_DIR),
    dataLogDir: host.toMachinePath(ZK_DATA_LOG_DIR),
  };
}

test.each([
  ["source", "target"],
  ["target", "source"],
])("a live move from the %s to the %s leaves an equal tree", async (from, to) => {
  let before: Tree = new Map();
  await witness.sendCommand("start");
  const { failed, output } = await runWithFaultBetweenSteps(
    (onStep) => scene.up(buildArgs(to), onStep),
    afterStep("zk.replicate"),
    async () => {
      const goal = (await witness.sendCommand("count")).done + VISITS_WHILE_REPLICATING;
      const countVisits = async () => {
        const { done } = await witness.sendCommand("count");
        return done >= goal ? undefined : `${done} of ${goal}`;
      };
      await pollUntil("more clients have come and gone", countVisits, 180_000);
      const { session } = await witness.sendCommand<WitnessReport & { session: string }>("pause");
      before = await judge.readSettledTree(await locateTree(from), [session]);
    },
  );

  expect(failed).toBe("");
  expect(output).not.toContain("live-diverged");
  expect(new Set([...before.values()].map(({ kind }) => kind))).toEqual(
    new Set(["persistent", "container", "ephemeral"]),
  );
  expect(listDifferences(before, await judge.readTree(await locateTree(to)), REPLAYED_FIELDS)).toEqual([]);
  console.log(`${before.size} znodes are equal on the ${to}`);
});

test("the resident client has kept its lock, leadership and registration, and no write is lost", () =>
  witness.expectNoFaults("end"));
