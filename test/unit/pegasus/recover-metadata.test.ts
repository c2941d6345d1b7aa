/** Tests what each answer of `recover` leads to, and that the step notices a dead meta server without the shell. */
import { runShell } from "../../../core/consumers/pegasus/shell";
import type { JsonObject } from "../../../core/engine/step";
import { FakeRuntime } from "../runtime";
import { fakeSockets } from "../sockets";
import { CONFIG_PATH, fakeMeta } from "./fake-meta";
import { PREAMBLE } from "./recorded";
import { createPegasusStepContext, handlers, RECORD } from "./step-context";

const RULE = "=".repeat(29);
const BAD_NODE =
  "ERROR: collect app and replica info from node(r3:1) failed with err(ERR_TIMEOUT), you can skip it by set skip_bad_nodes option";
const LOST_PARTITION =
  "ERROR: partition(1.0) has no replica collected, you can force recover it by set skip_lost_partitions option";
const FEWER_REPLICAS = "WARNING: partition(1.0) only collects 2/3 of replicas, may lost data";

const buildNodes = (count: number) =>
  Array.from({ length: count }, (_, index) => ({ address: `r${index + 1}:1`, alive: true }));

function prepareRecovery(answer: string, args: object = {}, record: JsonObject = {}) {
  const runtime = new FakeRuntime(["pg-meta1", "pg-meta2"]);
  const host = runtime.host("pg-meta1");
  host.files.set(CONFIG_PATH, Buffer.from("[meta_server]\nmin_live_node_count_for_unfreeze = 3\n"));
  fakeMeta(host, { shell: () => `${PREAMBLE}Recover result: ${answer}\ndsn exit with code 0\n` });
  const params = {
    metas: [{ name: "pg-meta1", port: 34601, names: [] }],
    record: { ...RECORD, nodes: buildNodes(3), ...record },
  };
  const context = createPegasusStepContext(runtime, "pg.recover", {
    params,
    args: { method: "recover", ...args },
  });
  return { host, recover: () => handlers["pg.recover"]!.apply(context) };
}

const withHint = (code: string, hint: string) => `${code}\n${RULE}\n${hint}\n${RULE}`;

describe("the answer", () => {
  test.each([
    [3, false],
    [4, true],
  ])("with one of %d replica servers down, skipBadNodes is offered: %s", async (count, isOffered) => {
    const { recover } = prepareRecovery(
      withHint("ERR_TRY_AGAIN", BAD_NODE),
      {},
      { nodes: buildNodes(count) },
    );
    const error = await recover().catch((caught: Error) => caught);
    expect(error).toMatchObject({ code: "pegasus-recovery-failed" });
    expect(String(error?.message).includes("skipBadNodes")).toBe(isOffered);
  });

  test("a lost partition offers skipLostPartitions, which passes -l", async () => {
    await expect(prepareRecovery(withHint("ERR_TRY_AGAIN", LOST_PARTITION)).recover()).rejects.toThrow(
      "skipLostPartitions: true",
    );
    const { host, recover } = prepareRecovery("ERR_OK", { skipLostPartitions: true });
    await recover();
    expect(host.getCalls(runShell)).toMatchObject([{ input: expect.stringMatching(/ -l$/) }]);
  });

  test("two replicas of three need acceptLost, and are then reported as a warning", async () => {
    const answer = withHint("ERR_OK", FEWER_REPLICAS);
    await expect(prepareRecovery(answer).recover()).rejects.toMatchObject({
      code: "pegasus-recovered-with-losses",
    });
    expect(await prepareRecovery(answer, { acceptLost: true }).recover()).toMatchObject({
      warnings: [expect.stringContaining("partition 1.0")],
    });
  });

  test("a recovery that has already run needs acceptLost", async () => {
    const answer = "ERR_SERVICE_ALREADY_RUNNING";
    await expect(prepareRecovery(answer).recover()).rejects.toMatchObject({
      code: "pegasus-recovered-already",
    });
    expect(await prepareRecovery(answer, { acceptLost: true }).recover()).toEqual({ already: true });
  });
});

test.each([
  ["the recorded servers that were ALIVE", {}, "r1:1\n"],
  ["the current replicaServers if no meta server could be asked", { isDeclared: true }, "r7:1\nr8:1\n"],
])("the node list has %s", async (_, record, fileContent) => {
  const nodes = [...buildNodes(1), { address: "r2:1", alive: false }];
  const { host, recover } = prepareRecovery(
    "ERR_OK",
    { replicaServers: ["r7:1", "r8:1"] },
    { ...record, nodes },
  );
  await recover();
  expect(host.getCalls(runShell)).toMatchObject([{ fileContent }]);
});

describe("while the shell hangs", () => {
  function recoverWithFault(injectFault: (host: ReturnType<FakeRuntime["host"]>) => void) {
    const { host, recover } = prepareRecovery("ERR_OK");
    host.on(runShell, () => (injectFault(host), new Promise<never>(() => undefined)));
    return recover();
  }

  test.each([
    ["ends", undefined],
    ["is restarted by its supervisor", 8],
  ])("a meta server that %s fails the step, which advises going back", async (_, listener) => {
    await expect(recoverWithFault((host) => fakeSockets(host, { listener }))).rejects.toMatchObject({
      code: "pegasus-meta-ended-in-recovery",
      message: expect.stringContaining("active source"),
    });
  });

  test("a lost host fails the step, which says how to continue without it", async () => {
    await expect(recoverWithFault((host) => (host.down = "no route"))).rejects.toThrow(
      "remove pg-meta1 from consumers.pegasus.metas",
    );
  });
});
