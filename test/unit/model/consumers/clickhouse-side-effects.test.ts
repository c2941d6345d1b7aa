/** Tests the warnings about what a move has done to ClickHouse servers whose tables all work. */
import type { ActiveSide } from "../../../../core/engine/operation";
import type { ReplicaMachine } from "../cluster";
import { runPulumiUp } from "../operator";
import type { ReplicaProgram } from "../replicas";
import { prepareCluster, type Scenario } from "../scenarios";

interface Move {
  readonly replicas?: ReplicaProgram;
  readonly to?: ActiveSide;
  /** Harms the first replica when this line is first logged. */
  readonly harmsAt?: RegExp;
  readonly harm?: (replica: ReplicaMachine) => void;
}

async function collectWarnings({
  replicas = "ClickHouse 25.8",
  to = "target",
  harmsAt,
  harm,
}: Move): Promise<string[]> {
  const scenario: Scenario = {
    ...{ title: `${replicas}, towards the ${to}`, to, replicas },
    ...{ strategy: "live", hasConsumer: false, forwards: true, surroundings: "eager" },
  };
  const cluster = await prepareCluster(scenario);
  const lines: string[] = [];
  const log = (line: string) => {
    if (harmsAt?.test(line) && !lines.some((earlier) => harmsAt.test(earlier))) harm?.(cluster.replicas[0]!);
    lines.push(line);
  };
  expect(await runPulumiUp(cluster, { ...scenario, active: to, log })).toBeUndefined();
  return lines.filter((line) => line.startsWith("warning: replicas:"));
}

const AFTER_CUTOVER = /wait briefly until the replicated tables/;
const AFTER_LAST_RECONNECTION = /^replica3 .*connected to the new servers only/;
const restart = (replica: ReplicaMachine) => void (replica.restartedAt = Date.now());

test.each<ReplicaProgram>(["ClickHouse 25.8", "ClickHouse 18.16"])(
  "the repointing's own reloads or restarts of %s cause no warning",
  async (replicas) => expect(await collectWarnings({ replicas })).toEqual([]),
);

test.each<[string, Move]>([
  ["after the cutover", { harmsAt: AFTER_CUTOVER }],
  ["in a rollback", { harmsAt: AFTER_CUTOVER, to: "source" }],
  ["after its planned restart", { harmsAt: AFTER_LAST_RECONNECTION, replicas: "ClickHouse 18.16" }],
])("a server that restarts by itself %s is named", async (_, move) => {
  expect(await collectWarnings({ ...move, harm: restart })).toEqual([
    expect.stringContaining("replica1: ClickHouse has restarted unexpectedly"),
  ]);
});

test("a member that system.clusters has lost is named, with the server that misses it", async () => {
  const harm = (replica: ReplicaMachine) => void (replica.forgottenMembers = ["replica2"]);
  expect(await collectWarnings({ harmsAt: AFTER_CUTOVER, harm })).toEqual([
    expect.stringContaining("replica1: system.clusters has lost replica2:9000 in main"),
  ]);
});
