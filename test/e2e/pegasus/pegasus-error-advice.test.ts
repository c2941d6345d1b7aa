/**
 * Tests failures during a Pegasus move. Each must end with a message whose advice leads back to a healthy, unchanged
 * cluster, which is also why all tests can share one lab.
 */
import type { MigrationArgs } from "../../../core/migration/state/args";
import { handlers } from "../../../core/migration/session/handlers";
import { copyTree, createNamespace } from "../../../core/zookeeper/tree";
import { formatServiceCommand } from "../../../core/zookeeper/server/build-ensemble";
import { createConnector } from "../../../core/zookeeper/protocol/client/connect";
import {
  PEGASUS_CONFIG,
  PEGASUS_ROOT,
  PEGASUS_RUN,
  PEGASUS_SERVICE,
  formatMetaServerList,
} from "../../lab/pegasus-hosts";
import { waitForLabQuorum } from "../../lab/old-zookeeper";
import { pollUntil } from "../../lab/wait";
import { createLabHostDialler } from "../direct/dial";
import { runWithFaultBetweenSteps } from "../direct/faults";
import { afterStep } from "../direct/run-points";
import { PegasusScene, type PegasusClusterState, type PegasusMethod } from "../direct/pegasus";
import type { StepListener } from "../direct/scene";
import type { CapturedRun } from "../direct/scene";

/** Wraps Pegasus's shell. If /root/say-WORD exists, prints it instead of running a command that begins with WORD. */
const SHELL_WRAPPER = `#!/bin/sh
command=$(cat)
word=\${command%%[!a-z_]*}
[ -e "/root/say-$word" ] && exec cat "/root/say-$word"
printf '%s\\n' "$command" | ${PEGASUS_RUN} shell "$@"
`;
/** Wraps the start command, and logs each start's `hosts_list` and `recover_from_replica_server` to /root/starts. */
const START_WRAPPER = `#!/bin/sh
sed -n -E 's/^ *(hosts_list|recover_from_replica_server) *= *//p' ${PEGASUS_CONFIG} | xargs echo >>/root/starts
exec ${PEGASUS_SERVICE} start
`;

let pegasus: PegasusScene;
let before: PegasusClusterState;
let originals: string[];

beforeAll(async () => {
  pegasus = await PegasusScene.open("pegasus-single");
  const put =
    'printf %s "$1" >/root/wrapped-shell; printf %s "$2" >/root/wrapped-start; chmod +x /root/wrapped-*';
  await runOnMetas(put, SHELL_WRAPPER, START_WRAPPER);
  before = await pegasus.readStateOnceHealthy();
  originals = await pegasus.hashMetaConfigs();
});
afterAll(() => pegasus?.close());
beforeEach(() => runOnMetas("rm -f /root/starts /root/say-*"));
afterEach(async () => {
  expect(await pegasus.readStateOnceHealthy()).toEqual(before);
  const old = pegasus.getConnectString("old");
  expect(await pegasus.readLoadedHostsLists()).toEqual([old, old]);
  expect(await pegasus.hashMetaConfigs()).toEqual(originals);
});

const buildArgsWithWrapperScripts = (
  method: PegasusMethod,
  change: (consumer: Record<string, unknown>) => void = () => undefined,
) =>
  pegasus.buildArgs(method, (consumer) => {
    const shell = `/root/wrapped-shell --cluster ${formatMetaServerList(pegasus.lab.specs)}`;
    Object.assign(consumer, { shell, start: "/root/wrapped-start" });
    change(consumer);
  });
const runOnMetas = (script: string, ...args: string[]) =>
  Promise.all(pegasus.metas.map(({ name }) => pegasus.scene.runOnHost(name, script, ...args)));

const createUpRunner = (args: MigrationArgs) => (onStep?: StepListener) => pegasus.scene.up(args, onStep);
const expectRollbackSucceeds = async (args: MigrationArgs) =>
  expect((await pegasus.scene.up({ ...args, active: "source" })).failed).toBe("");

/** Stubs the Pegasus shell: commands that begin with `word` print the usual banner and `text`, and exit with 0. */
const stubShellOutput = (word: string, text: string) =>
  runOnMetas(
    `printf '%s\\n' "Pegasus Shell 2.6.0-SNAPSHOT" "The config file is: config.ini" "The cluster name is: onebox" \\
      "The cluster meta list is: a:1" "$1" "dsn exit with code 0" >/root/say-${word}`,
    text,
  );
const restoreShellOutput = (word: string) => runOnMetas(`rm -f /root/say-${word}`);

async function waitForNodeState(state: "ALIVE" | "UNALIVE", node: string): Promise<void> {
  await pollUntil(`${node} ${state}`, async () => {
    const listed = await pegasus.runPegasusShell("nodes");
    return new RegExp(`^${node}\\S* +${state}`, "m").test(listed) ? undefined : listed;
  });
}

test.each(["copy", "recover"] as const)(
  "with an UNALIVE node, %s is refused before anything is touched",
  async (method) => {
    const { replicaServers } = before;
    const processes = await Promise.all(
      pegasus.metas.map(({ name }) => pegasus.readServerPidAndStartTime(name)),
    );
    await pegasus.startOrStopServer("pg-rep3", "stop");
    await waitForNodeState("UNALIVE", "pg-rep3");

    const { failed } = await pegasus.scene.up(buildArgsWithWrapperScripts(method));

    expect(failed).toContain("replica server pg-rep3:34801 is UNALIVE");
    expect(failed).toContain("Every node must be ALIVE and every partition fully healthy");
    expect(
      await Promise.all(pegasus.metas.map(({ name }) => pegasus.readServerPidAndStartTime(name))),
    ).toEqual(processes);
    await pegasus.startOrStopServer("pg-rep3", "start");
    before = { ...(await pegasus.readStateOnceHealthy()) };
    expect(before.replicaServers.slice(0, 2)).toEqual(replicaServers.slice(0, 2));
  },
);

test("a shell error with exit code 0 is detected, and the move is refused or undone", async () => {
  await stubShellOutput("cluster_info", "list nodes failed, error=ERR_NETWORK_FAILURE");
  expect((await pegasus.scene.up(buildArgsWithWrapperScripts("copy"))).failed).toContain(
    "list nodes failed, error=ERR_NETWORK_FAILURE",
  );
  await restoreShellOutput("cluster_info");

  await stubShellOutput("set_meta_level", "control meta level got error ERR_TIMEOUT");
  const { failed } = await pegasus.scene.up(buildArgsWithWrapperScripts("copy"));
  expect(failed).toContain("set_meta_level blind: control meta level got error ERR_TIMEOUT");
  expect(failed).toContain("[move-undone]");
  await restoreShellOutput("set_meta_level");
});

test("if the primary does not stop, the move is undone and the meta level is restored", async () => {
  const { primary } = await pegasus.findMetaRoles();
  await pegasus.runPegasusShell("set_meta_level lively");

  const { failed } = await pegasus.scene.up(
    buildArgsWithWrapperScripts("copy", (consumer) => {
      consumer["stop"] = `[ "$(hostname)" = ${primary} ] && exit 0; ${PEGASUS_SERVICE} stop`;
    }),
  );

  expect(failed).toMatch(new RegExp(`${primary}: still runs 30 s after`));
  expect(failed).toContain("[move-undone]");
  expect((await pegasus.readStateOnceHealthy()).level).toBe("lively");
  await pegasus.runPegasusShell("set_meta_level steady");
});

test("if recover fails with ERR_TRY_AGAIN, nothing was written and the rollback needs no recovery", async () => {
  const args = buildArgsWithWrapperScripts("recover");
  const { failed } = await runWithFaultBetweenSteps(
    createUpRunner(args),
    afterStep("start for recovery"),
    () => pegasus.startOrStopServer("pg-rep3", "stop"),
  );

  expect(failed).toContain(
    "recover: ERR_TRY_AGAIN, nothing was written: node pg-rep3:34801 answered ERR_NETWORK_FAILURE",
  );
  expect(failed).toContain("[consumer-stays-fenced]");
  await pegasus.startOrStopServer("pg-rep3", "start");
  const { output, failed: backFailed } = await pegasus.scene.up({ ...args, active: "source" });
  expect(backFailed).toBe("");
  expect(output).not.toContain("recover -f");
  before = { ...before, replicaServers: (await pegasus.readStateOnceHealthy()).replicaServers };
  // The root on the target was empty, so meta servers may only have been started there in recovery mode.
  expect(await listRecoveryFlagsOfMetaStarts(pegasus.getConnectString("new"))).toEqual(["true"]);
});

test("a lost partition stops the recovery, which resumes once its replica is back", async () => {
  const args = buildArgsWithWrapperScripts("recover");
  const directory = "/pegasus/data/replica/reps/1.0.pegasus";
  const runOnReplicaServers = (script: string) =>
    Promise.all(pegasus.replicaServers.map(({ name }) => pegasus.scene.runOnHost(name, script)));
  const { failed } = await runWithFaultBetweenSteps(
    createUpRunner(args),
    afterStep("start for recovery"),
    async () => {
      await runOnReplicaServers(
        `${PEGASUS_SERVICE} stop && mv ${directory} /root/lost && ${PEGASUS_SERVICE} start`,
      );
      await waitForReplicaServerPorts();
    },
  );

  expect(failed).toContain("recover: ERR_TRY_AGAIN, nothing was written: partition 1.0 has no replica left");
  expect(failed).toContain("skipLostPartitions: true (-l)");
  await runOnReplicaServers(
    `${PEGASUS_SERVICE} stop && mv /root/lost ${directory} && ${PEGASUS_SERVICE} start`,
  );
  await waitForReplicaServerPorts();
  expect((await pegasus.scene.up(args)).failed).toBe("");
  before = { ...before, replicaServers: (await pegasus.readStateOnceHealthy()).replicaServers };
  expect(await listRecoveryFlagsOfMetaStarts(pegasus.getConnectString("new"))).toEqual([
    "false",
    "false",
    "true",
  ]);
  await expectRollbackSucceeds(args);
});

test("if the target's root was filled meanwhile, the meta exits and the rollback still works", async () => {
  const args = buildArgsWithWrapperScripts("recover");
  const { failed } = await runWithFaultBetweenSteps(createUpRunner(args), afterStep("pg.awaitLeases"), () =>
    copyTree({ source: connectToEnsemble("old"), target: connectToEnsemble("new"), roots: [PEGASUS_ROOT] }),
  );

  expect(failed).toContain("the meta server ended by itself after it was started");
  expect(failed).toContain("find apps from remote storage");
  await expectRollbackSucceeds(args);
});

test.each(["up with active: source", "destroy"])(
  "if the target is unreachable when the metas start, %s brings the cluster back",
  async (command) => {
    const args = buildArgsWithWrapperScripts("recover");
    try {
      const { failed } = await runWithFaultBetweenSteps(
        createUpRunner(args),
        afterStep("pg.awaitLeases"),
        () => startOrStopTargetServers("stop"),
      );
      expect(failed).toContain("the meta server ended by itself after it was started");
      expect(failed).toContain("ERR_TIMEOUT means an ensemble that it cannot reach");
      expect(failed).toContain("[consumer-stays-fenced]");
      const { output, failed: backFailed } =
        command === "destroy"
          ? await pegasus.scene.destroy(args)
          : await pegasus.scene.up({ ...args, active: "source" });
      expect(backFailed).toBe("");
      expect(output).not.toContain("recover -f");
    } finally {
      await startOrStopTargetServers("start");
    }
  },
);

test("a backup meta that cannot reach the target does not count as started", async () => {
  const args = buildArgsWithWrapperScripts("copy");
  const { backup } = await pegasus.findMetaRoles();
  const changeBlackholeRoute = (verb: string) =>
    pegasus.scene.runOnHost(backup, `ip route ${verb} blackhole ${pegasus.scene.newEnsemble[0]?.address}/32`);

  const { failed } = await runWithFaultBetweenSteps(createUpRunner(args), afterStep("pg.checkStopped"), () =>
    changeBlackholeRoute("add"),
  );
  await changeBlackholeRoute("del");

  expect(failed).toContain(`${backup}: the meta server ended by itself after it was started`);
  expect((await pegasus.scene.up(args)).failed).toBe("");
  await expectRollbackSucceeds(args);
});

test("skipping the wait for the leases breaks the cluster, and the move does not report success", async () => {
  const args = buildArgsWithWrapperScripts("recover", (consumer) => (consumer["healthTimeoutSeconds"] = 15));
  await pegasus.setLeaseAndRestart(60);
  originals = await pegasus.hashMetaConfigs();
  const waiting = handlers["pg.awaitLeases"];
  if (!waiting) throw new Error("nobody waits for the leases");
  const noWait = { ...waiting, apply: async () => undefined };
  const forced = jest.replaceProperty(handlers, "pg.awaitLeases", noWait);
  const { failed } = await pegasus.scene.up(args);
  forced.restore();

  expect(failed).toMatch(/not healthy 15 s after the metas started: .*partitions are fully healthy/);
  expect(failed).toContain("[consumer-stays-fenced]");
  const died = await Promise.all(
    pegasus.replicaServers.map(({ name }) =>
      pegasus.scene.runOnHost(name, `${PEGASUS_SERVICE} status || true`),
    ),
  );
  expect(died.join("\n")).toContain("not running");
  await pegasus.setLeaseAndRestart(3);
  await waitForReplicaServerPorts();
  await expectRollbackSucceeds(args);
  originals = await pegasus.hashMetaConfigs();
  before = { ...before, replicaServers: (await pegasus.readStateOnceHealthy()).replicaServers };
});

test("if a meta is started while the leases run out, the same command recovers once it is stopped", async () => {
  const args = buildArgsWithWrapperScripts("recover");
  const { failed } = await runWithFaultBetweenSteps(
    createUpRunner(args),
    afterStep("pg.ensureStopped"),
    async () => {
      await pegasus.startOrStopServer("pg-meta2", "start");
      await pegasus.readStateOnceHealthy();
    },
  );

  expect(failed).toMatch(/pg-meta2: .*the leases had to run out. Stop it, and run the same command again/);
  await pegasus.startOrStopServer("pg-meta2", "stop");
  await expectAdvisedUpAndRollbackSucceed(args);
});

test("if a recovery finds two replicas of three, acceptLost resumes it and every table becomes healthy", async () => {
  const { failed } = await recoverWithLostReplicas(["pg-rep3"]);

  expect(failed).toMatch(/ERR_OK, but partition 1.0 had only 2 of 3 replicas.*set acceptLost: true/s);
  await expectAdvisedUpAndRollbackSucceed(
    buildArgsWithWrapperScripts("recover", (consumer) => (consumer["acceptLost"] = true)),
  );
});

test("if a partition is lost permanently, skipLostPartitions resumes the recovery and reports only that partition", async () => {
  const { failed } = await recoverWithLostReplicas(pegasus.replicaServers.map(({ name }) => name));

  expect(failed).toContain("skipLostPartitions: true (-l)");
  const output = await expectAdvisedUpAndRollbackSucceed(
    buildArgsWithWrapperScripts("recover", (consumer) => (consumer["skipLostPartitions"] = true)),
  );
  expect(output.match(/partition \S+ (has no replica|had only).*/g)).toEqual([
    "partition 1.0 has no replica left, now empty",
  ]);
});

test("acceptLost repeats a recovery that has already run", async () => {
  expect((await migrateWithDuplicateRecoverCommand()).failed).toMatch(
    /ERR_SERVICE_ALREADY_RUNNING.*set acceptLost: true/s,
  );

  const output = await expectAdvisedUpAndRollbackSucceed(
    buildArgsWithWrapperScripts("recover", (consumer) => (consumer["acceptLost"] = true)),
  );
  expect(output).toContain("recover -f");
});

test("active: source restores the cluster after a recovery that has already run", async () => {
  expect((await migrateWithDuplicateRecoverCommand()).failed).toMatch(
    /ERR_SERVICE_ALREADY_RUNNING.*the other side active/s,
  );

  await expectRollbackSucceeds(buildArgsWithWrapperScripts("recover"));
});

/** Migrates by recovery, but sends `recover` twice, as if the first reply had been lost. */
async function migrateWithDuplicateRecoverCommand(): Promise<CapturedRun> {
  const real = handlers["pg.recover"];
  if (!real) throw new Error("nobody recovers");
  const apply: typeof real.apply = (context) => real.apply(context).then(() => real.apply(context));
  const replaced = jest.replaceProperty(handlers, "pg.recover", { ...real, apply });
  return pegasus.scene.up(buildArgsWithWrapperScripts("recover")).finally(() => replaced.restore());
}

/** Migrates by recovery, after deleting the replica of partition 1.0 on the given servers just before `recover`. */
async function recoverWithLostReplicas(names: readonly string[]): Promise<CapturedRun> {
  const lose = `${PEGASUS_SERVICE} stop && rm -r /pegasus/data/replica/reps/1.0.pegasus && ${PEGASUS_SERVICE} start`;
  return runWithFaultBetweenSteps(
    createUpRunner(buildArgsWithWrapperScripts("recover")),
    afterStep("start for recovery"),
    async () => {
      await Promise.all(names.map((name) => pegasus.scene.runOnHost(name, lose)));
      await waitForReplicaServerPorts();
      const replicaServers = await Promise.all(
        pegasus.replicaServers.map(({ name }) => pegasus.readServerPidAndStartTime(name)),
      );
      before = { ...before, replicaServers };
    },
  );
}

/**
 * Runs `pulumi up` with the advised arguments, expects an unchanged cluster on the target, and rolls back.
 * @returns the output of the migration
 */
async function expectAdvisedUpAndRollbackSucceed(advised: MigrationArgs): Promise<string> {
  const { output, failed } = await pegasus.scene.up(advised);
  expect(failed).toBe("");
  await pegasus.expectHealthyOnEnsemble("new", before);
  await expectRollbackSucceeds(advised);
  return output;
}

/**
 * Returns the value of `recover_from_replica_server` (`-` if unset) for each time that a meta server was started with
 * `list` as its `hosts_list`.
 */
async function listRecoveryFlagsOfMetaStarts(list: string): Promise<string[]> {
  const notes = (await runOnMetas("cat /root/starts 2>/dev/null || true")).flatMap((text) =>
    text.split("\n"),
  );
  const starts = notes.flatMap((note) => {
    const words = note.trim().split(/\s+/);
    if (!words.includes(list)) return [];
    return [words.find((word) => word !== list) ?? "-"];
  });
  // Sorted, because either meta server may be the first to lead.
  return starts.sort();
}

/** Waits until every replica server listens. The shell cannot list them while the meta server waits for recovery. */
async function waitForReplicaServerPorts(): Promise<void> {
  await pollUntil("every replica server's port", async () => {
    const open = await Promise.all(
      pegasus.replicaServers.map(({ name }) =>
        pegasus.scene.runOnHost(name, "/usr/bin/ss -Hltn 'sport = :34801' | wc -l"),
      ),
    );
    return open.every((count) => count !== "0") ? undefined : open.join(" ");
  });
}

function connectToEnsemble(side: "old" | "new") {
  const specs = side === "old" ? pegasus.scene.lab.oldEnsemble : pegasus.scene.newEnsemble;
  return createNamespace({
    name: side,
    servers: specs.map((spec) => createConnector({ host: createLabHostDialler(spec), port: 2181 })),
  });
}

async function startOrStopTargetServers(verb: "start" | "stop"): Promise<void> {
  const command = formatServiceCommand(pegasus.scene.buildTargetArgs(), verb);
  await Promise.all(
    pegasus.scene.newEnsemble.map(({ name }) => pegasus.scene.runOnHost(name, `${command} 2>&1`)),
  );
  if (verb === "start") await waitForLabQuorum(pegasus.scene.newEnsemble);
}
