/**
 * Moves the fake Pegasus by `copy` and `recover` while something goes wrong, and follows the advice of each error. The
 * tests share one lab. Each `describe` begins and ends on the source, and its tests continue from each other.
 *
 * How each answer of `recover` is classified is tested in test/unit/pegasus. `npm run chaos` kills a move at every step.
 */
import type { ActiveSide } from "../../../core/engine/operation";
import { connectZooKeeper } from "../../../core/zookeeper/protocol/client/connect";
import { createNamespace, removeTree } from "../../../core/zookeeper/tree";
import { LAB_TIMERS, PEGASUS_CONFIG, PEGASUS_ROOT, PEGASUS_SERVICE } from "../../lab/pegasus-hosts";
import { PegasusClients } from "../../lab/pegasus/clients";
import { createLabHostDialler } from "../direct/dial";
import { runWithFaultBetweenSteps, simulateCrashAtPoint } from "../direct/faults";
import {
  PegasusScene,
  readReportedPauseMs,
  SHIPPED_TIMERS,
  type PegasusClusterState,
  type PegasusMethod,
} from "../direct/pegasus";
import { afterStep, PRIMARY_META_STOPPED, type RunPoint } from "../direct/run-points";

const ALLOWED_USERS = "replica_access_controller.allowed_users";
const WAITS_FOR_RECOVER = afterStep("start for recovery");

let pegasus: PegasusScene;
/** The state that the cluster must have after the next move. */
let expected: PegasusClusterState;

beforeAll(async () => void (pegasus = await PegasusScene.open("pegasus-single")));
afterAll(() => pegasus?.close());
beforeEach(rememberState);

describe("copy", () => {
  let originals: string[];
  beforeAll(async () => {
    await pegasus.setTimersAndRestart({ fd_lease_seconds: 60, fd_grace_seconds: 61 });
    originals = await pegasus.hashMetaConfigs();
  });
  afterAll(() => pegasus.setTimersAndRestart(LAB_TIMERS));

  test("fails no request, and reports the time without a meta server", async () => {
    const { value: output, ...impact } = await PegasusClients.measureClientImpact(pegasus.metas, () =>
      expectMove("copy", "target"),
    );

    expect(impact).toMatchObject({ failed: [], lost: [] });
    expect(output).toMatch(/no meta server led for [\d.]+ s/);
    expect(output).not.toContain("WRITES RESUMED");
  });

  test("after a crash the primary comes back by itself, and a move in the other direction keeps its writes", async () => {
    await crashAt(afterStep("pg.ensureStopped"), "copy", "source");
    await createTable("after_the_crash");

    await expectMove("copy", "target");
  });

  test("if the primary is started after the last copy, the same command copies its writes", async () => {
    const { primary } = await pegasus.findMetaRoles();
    const { failed } = await runWithFaultBetweenSteps(
      (onStep) => pegasus.scene.up(buildArgs("copy", "source"), onStep),
      afterStep("pg.copyAgain"),
      async () => {
        await pegasus.startOrStopServer(primary, "start");
        await createTable("after_the_last_copy");
      },
    );
    expect(failed).toContain("[pegasus-meta-started-after-copy]");

    await expectMove("copy", "source");
    expect(await pegasus.hashMetaConfigs()).toEqual(originals);
  });
});

describe("recover, when a replica server fails", () => {
  test("skipBadNodes is not offered if the cluster would be frozen, and the frozen cluster is reported", async () => {
    await pegasus.runPegasusShell(`use t1\nset_app_envs ${ALLOWED_USERS} alice`);
    await rememberState();
    const stopped = await failRecovery("target", () => pegasus.startOrStopServer("pg-rep3", "stop"));
    expect(stopped).toContain("[pegasus-recovery-failed]");
    expect(stopped).not.toContain("skipBadNodes");

    const skipping = { skipBadNodes: true };
    const { failed } = await pegasus.scene.up(buildArgs("recover", "target", skipping));
    expect(failed).toContain("[pegasus-too-few-replica-servers]");

    await pegasus.startOrStopServer("pg-rep3", "start");
    await rememberReplicaServers();
    const output = await expectMove("recover", "target", skipping);
    const journal = await pegasus.scene.runOnHost("zk-old1", "cat /var/lib/pulumi-zookeeper/*/journal.jsonl");
    expect(journal + output).not.toContain("alice");
  });

  test("replica servers that disagree about a name crash the meta server, and going back restores the service", async () => {
    await runOnMetas(`echo '; tuned later' >>${PEGASUS_CONFIG}`);
    const rename = `sed -i 's/"app_name":"t1"/"app_name":"t1b"/' /pegasus/data/replica/reps/*/stand-in.json`;
    const failed = await failRecovery("source", async () => {
      await pegasus.scene.runOnHost(
        "pg-rep2",
        `${PEGASUS_SERVICE} stop; ${rename}; ${PEGASUS_SERVICE} start`,
      );
      await pegasus.waitUntilListening("pg-rep2");
    });
    expect(failed).toContain("[pegasus-meta-ended-in-recovery]");

    await rememberReplicaServers();
    expect(await expectMove("recover", "target")).not.toContain("recover -f");
  });

  test("the next rollback keeps the user's later edit, and does not bring the recovery flag back", async () => {
    const output = await expectMove("recover", "source");

    expect(output).toContain("set_meta_level lively");
    for (const config of await runOnMetas(`cat ${PEGASUS_CONFIG}`))
      expect(config).toMatch(/recover_from_replica_server = false.*; tuned later/s);
  });
});

describe("recover, when the meta servers fail", () => {
  afterAll(() => pegasus.setTimersAndRestart(LAB_TIMERS));

  test("with the metadata deleted and no meta server running, it recovers from replicaServers", async () => {
    await runOnMetas(`${PEGASUS_SERVICE} stop`);
    const connect = () =>
      connectZooKeeper({ host: createLabHostDialler(pegasus.lab.oldEnsemble[0]), port: 2181 });
    await removeTree(createNamespace({ name: "source", servers: [{ connect }] }), [`${PEGASUS_ROOT}/apps`]);
    const replicaServers = pegasus.replicaServers.map(({ name }) => `${name}:34801`);
    const refuse = async (choices: object) =>
      (await pegasus.scene.up(buildArgs("recover", "target", choices))).failed;

    expect(await refuse({ acceptLost: true })).toContain("[pegasus-not-answering]");
    expect(await refuse({ replicaServers })).toContain("[pegasus-recovery-would-lose]");
    // Envs that were set after a table's creation are lost with the metadata.
    expected = {
      ...expected,
      tables: expected.tables.map((line) => line.replace(`,"${ALLOWED_USERS}":"alice"`, "")),
    };
    await expectMove("recover", "target", { replicaServers, acceptLost: true });
  });

  test("with Pegasus's shipped timers, the reported pause covers what clients see", async () => {
    await pegasus.setTimersAndRestart(SHIPPED_TIMERS);
    await rememberState();

    const {
      value: output,
      lost,
      stoppedMs,
    } = await PegasusClients.measureClientImpact(pegasus.metas, () =>
      expectMove("recover", "source", { healthTimeoutSeconds: 300 }),
    );

    const reportedMs = await readReportedPauseMs(pegasus);
    expect(output).toContain("WRITES RESUMED: pegasus");
    process.stdout.write(`reported ${reportedMs} ms, clients saw ${Math.round(stoppedMs)} ms\n`);
    expect(lost).toEqual([]);
    expect(stoppedMs).toBeGreaterThan(0);
    // The clients learn of a new primary only in their next round, which may wait for two timeouts of 2 s.
    expect(reportedMs).toBeGreaterThan(stoppedMs - 5000);
  });
});

// This test comes last, because the cluster keeps only one meta server.
test("on Pegasus 2.4 without HTTP, a recovery whose meta server's host is lost finishes without that host", async () => {
  await pegasus.setReleaseAndRestart("2.4", { http: false });
  const before = await pegasus.readStateOnceHealthy();
  await crashAt(PRIMARY_META_STOPPED, "recover", "target");
  let lost = "";
  const { failed } = await runWithFaultBetweenSteps(
    (onStep) =>
      pegasus.scene.up(buildArgs("recover", "target"), (event) => {
        if (WAITS_FOR_RECOVER.isAt(event)) lost = event.step.host;
        onStep(event);
      }),
    WAITS_FOR_RECOVER,
    () => pegasus.lab.host(lost).kill(),
  );
  expect(failed).toContain(`remove ${lost} from consumers.pegasus.metas`);

  const remaining = pegasus.buildArgs("recover", (consumer) => {
    delete (consumer["metas"] as Record<string, unknown>)[lost];
  });
  expect(await pegasus.scene.up(remaining)).toMatchObject({ failed: "" });
  expect(await pegasus.readStateOnceHealthy()).toEqual(before);
});

function buildArgs(method: PegasusMethod, active: ActiveSide, choices: object = {}) {
  const change = { healthTimeoutSeconds: 90, ...choices };
  return { ...pegasus.buildArgs(method, (consumer) => Object.assign(consumer, change)), active };
}

/** Runs `up`, expects the remembered state on that side, and returns the output. */
async function expectMove(method: PegasusMethod, active: ActiveSide, choices?: object): Promise<string> {
  const { output, failed } = await pegasus.scene.up(buildArgs(method, active, choices));
  expect(failed).toBe("");
  await pegasus.expectHealthyOnEnsemble(active === "target" ? "new" : "old", expected);
  return output;
}

async function crashAt(point: RunPoint, method: PegasusMethod, active: ActiveSide): Promise<void> {
  const { failed } = await pegasus.scene.up(buildArgs(method, active), simulateCrashAtPoint(point));
  expect(failed).toContain("dies here");
}

/** Injects the fault just before `recover` is sent, and returns the error. */
async function failRecovery(active: ActiveSide, injectFault: () => Promise<unknown>): Promise<string> {
  const args = buildArgs("recover", active);
  const run = await runWithFaultBetweenSteps(
    (onStep) => pegasus.scene.up(args, onStep),
    WAITS_FOR_RECOVER,
    injectFault,
  );
  return run.failed;
}

async function rememberState(): Promise<void> {
  expected = await pegasus.readStateOnceHealthy();
}

/** Accepts that the test itself has restarted a replica server. */
async function rememberReplicaServers(): Promise<void> {
  const processes = pegasus.replicaServers.map(({ name }) => pegasus.readServerPidAndStartTime(name));
  expected = { ...expected, replicaServers: await Promise.all(processes) };
}

async function createTable(table: string): Promise<void> {
  await pegasus.readStateOnceHealthy();
  expect(await pegasus.runPegasusShell(`create ${table} -p 1`)).toContain(`create app "${table}" succeed`);
  await rememberState();
}

function runOnMetas(script: string): Promise<string[]> {
  return Promise.all(pegasus.metas.map(({ name }) => pegasus.scene.runOnHost(name, script)));
}
