/**
 * Tests failures during a Pegasus move. Each must end with a message whose advice leads back to a healthy, unchanged
 * cluster, which is also why all tests can share one lab.
 */
import type { MigrationArgs } from "../../core/migration/state/args";
import { handlers } from "../../core/migration/session/handlers";
import { copyTree, namespaceOn } from "../../core/zookeeper/tree";
import { serviceCommand } from "../../core/zookeeper/server/ensemble-of";
import { serverAt } from "../../core/zookeeper/protocol/client/connect";
import { PEGASUS_CONFIG, PEGASUS_ROOT, PEGASUS_RUN, PEGASUS_SERVICE, metaList } from "../lab/pegasus-hosts";
import { untilQuorum } from "../lab/old-zookeeper";
import { until } from "../lab/wait";
import { dialDirectly } from "./direct/dial";
import { betweenSteps } from "./direct/faults";
import { after } from "./direct/places";
import { PegasusScene, type ClusterLook, type Method } from "./direct/pegasus";
import type { OnStep } from "./direct/scene";
import type { Told } from "./direct/scene";

/** Wraps Pegasus's shell. If /root/say-WORD exists, prints it instead of running a command that begins with WORD. */
const SHELL = `#!/bin/sh
command=$(cat)
word=\${command%%[!a-z_]*}
[ -e "/root/say-$word" ] && exec cat "/root/say-$word"
printf '%s\\n' "$command" | ${PEGASUS_RUN} shell "$@"
`;
/** Records the configuration with which a meta server is started. */
const START = `#!/bin/sh
sed -n -E 's/^ *(hosts_list|recover_from_replica_server) *= *//p' ${PEGASUS_CONFIG} | xargs echo >>/root/starts
exec ${PEGASUS_SERVICE} start
`;

let pegasus: PegasusScene;
let before: ClusterLook;
let originals: string[];

beforeAll(async () => {
  pegasus = await PegasusScene.open("pegasus-single");
  const put =
    'printf %s "$1" >/root/wrapped-shell; printf %s "$2" >/root/wrapped-start; chmod +x /root/wrapped-*';
  await onMetas(put, SHELL, START);
  before = await pegasus.observe();
  originals = await pegasus.configs();
});
afterAll(() => pegasus?.close());
beforeEach(() => onMetas("rm -f /root/starts /root/say-*"));
afterEach(async () => {
  expect(await pegasus.observe()).toEqual(before);
  const old = pegasus.ensemble("old");
  expect(await pegasus.hostsLists()).toEqual([old, old]);
  expect(await pegasus.configs()).toEqual(originals);
});

const wrapped = (method: Method, change: (consumer: Record<string, unknown>) => void = () => undefined) =>
  pegasus.args(method, (consumer) => {
    const shell = `/root/wrapped-shell --cluster ${metaList(pegasus.lab.specs)}`;
    Object.assign(consumer, { shell, start: "/root/wrapped-start" });
    change(consumer);
  });
const onMetas = (script: string, ...args: string[]) =>
  Promise.all(pegasus.metas.map(({ name }) => pegasus.scene.on(name, script, ...args)));

const up = (args: MigrationArgs) => (onStep?: OnStep) => pegasus.scene.up(args, onStep);
const goBack = async (args: MigrationArgs) =>
  expect((await pegasus.scene.up({ ...args, active: "source" })).failed).toBe("");

/** Makes the shell answer commands that begin with `word` with `text` and exit code 0, framed like real output. */
const formatInstead = (word: string, text: string) =>
  onMetas(
    `printf '%s\\n' "Pegasus Shell 2.6.0-SNAPSHOT" "The config file is: config.ini" "The cluster name is: onebox" \\
      "The cluster meta list is: a:1" "$1" "dsn exit with code 0" >/root/say-${word}`,
    text,
  );
const formatAgain = (word: string) => onMetas(`rm -f /root/say-${word}`);

async function untilNodeIs(state: "ALIVE" | "UNALIVE", node: string): Promise<void> {
  await until(`${node} ${state}`, async () => {
    const listed = await pegasus.shell("nodes");
    return new RegExp(`^${node}\\S* +${state}`, "m").test(listed) ? undefined : listed;
  });
}

test.each(["copy", "recover"] as const)(
  "with an UNALIVE node, %s is refused before anything is touched",
  async (method) => {
    const { replicaServers } = before;
    const processes = await Promise.all(pegasus.metas.map(({ name }) => pegasus.processOn(name)));
    await pegasus.service("pg-rep3", "stop");
    await untilNodeIs("UNALIVE", "pg-rep3");

    const { failed } = await pegasus.scene.up(wrapped(method));

    expect(failed).toContain("replica server pg-rep3:34801 is UNALIVE");
    expect(failed).toContain("expected every node ALIVE and every partition fully healthy");
    expect(await Promise.all(pegasus.metas.map(({ name }) => pegasus.processOn(name)))).toEqual(processes);
    await pegasus.service("pg-rep3", "start");
    before = { ...(await pegasus.observe()) };
    expect(before.replicaServers.slice(0, 2)).toEqual(replicaServers.slice(0, 2));
  },
);

test("a shell error with exit code 0 is detected, and the move is refused or undone", async () => {
  await formatInstead("cluster_info", "list nodes failed, error=ERR_NETWORK_FAILURE");
  expect((await pegasus.scene.up(wrapped("copy"))).failed).toContain(
    "list nodes failed, error=ERR_NETWORK_FAILURE",
  );
  await formatAgain("cluster_info");

  await formatInstead("set_meta_level", "control meta level got error ERR_TIMEOUT");
  const { failed } = await pegasus.scene.up(wrapped("copy"));
  expect(failed).toContain("set_meta_level blind: control meta level got error ERR_TIMEOUT");
  expect(failed).toContain("[move-undone]");
  await formatAgain("set_meta_level");
});

test("if the primary does not stop, the move is undone and the meta level is restored", async () => {
  const { primary } = await pegasus.leader();
  await pegasus.shell("set_meta_level lively");

  const { failed } = await pegasus.scene.up(
    wrapped("copy", (consumer) => {
      consumer["stop"] = `[ "$(hostname)" = ${primary} ] && exit 0; ${PEGASUS_SERVICE} stop`;
    }),
  );

  expect(failed).toMatch(new RegExp(`${primary}: still runs 30 s after`));
  expect(failed).toContain("[move-undone]");
  expect((await pegasus.observe()).level).toBe("lively");
  await pegasus.shell("set_meta_level steady");
});

test("if recover fails with ERR_TRY_AGAIN, nothing was written and the rollback needs no recovery", async () => {
  const args = wrapped("recover");
  const { failed } = await betweenSteps(up(args), after("start for recovery"), () =>
    pegasus.service("pg-rep3", "stop"),
  );

  expect(failed).toContain(
    "recover: ERR_TRY_AGAIN, nothing was written: node pg-rep3:34801 answered ERR_NETWORK_FAILURE",
  );
  expect(failed).toContain("[consumer-stays-fenced]");
  await pegasus.service("pg-rep3", "start");
  const { said, failed: backFailed } = await pegasus.scene.up({ ...args, active: "source" });
  expect(backFailed).toBe("");
  expect(said).not.toContain("recover -f");
  before = { ...before, replicaServers: (await pegasus.observe()).replicaServers };
  // The root on the target was empty, so meta servers may only have been started there in recovery mode.
  expect(await startsWith(pegasus.ensemble("new"))).toEqual(["true"]);
});

test("a lost partition stops the recovery, which resumes once its replica is back", async () => {
  const args = wrapped("recover");
  const folder = "/pegasus/data/replica/reps/1.0.pegasus";
  const onReplicas = (script: string) =>
    Promise.all(pegasus.replicaServers.map(({ name }) => pegasus.scene.on(name, script)));
  const { failed } = await betweenSteps(up(args), after("start for recovery"), async () => {
    await onReplicas(`${PEGASUS_SERVICE} stop && mv ${folder} /root/lost && ${PEGASUS_SERVICE} start`);
    await untilRecoverable();
  });

  expect(failed).toContain("recover: ERR_TRY_AGAIN, nothing was written: partition 1.0 has no replica left");
  expect(failed).toContain("skipLostPartitions: true (-l)");
  await onReplicas(`${PEGASUS_SERVICE} stop && mv /root/lost ${folder} && ${PEGASUS_SERVICE} start`);
  await untilRecoverable();
  expect((await pegasus.scene.up(args)).failed).toBe("");
  before = { ...before, replicaServers: (await pegasus.observe()).replicaServers };
  expect(await startsWith(pegasus.ensemble("new"))).toEqual(["false", "false", "true"]);
  await goBack(args);
});

test("if the target's root was filled meanwhile, the meta exits and the rollback still works", async () => {
  const args = wrapped("recover");
  const { failed } = await betweenSteps(up(args), after("pg.awaitLeases"), () =>
    copyTree({ source: endpoint("old"), target: endpoint("new"), roots: [PEGASUS_ROOT] }),
  );

  expect(failed).toContain("the meta server ended by itself after it was started");
  expect(failed).toContain("find apps from remote storage");
  await goBack(args);
});

test.each(["up with active: source", "destroy"])(
  "if the target is unreachable when the metas start, %s brings the cluster back",
  async (command) => {
    const args = wrapped("recover");
    try {
      const { failed } = await betweenSteps(up(args), after("pg.awaitLeases"), () => newEnsemble("stop"));
      expect(failed).toContain("the meta server ended by itself after it was started");
      expect(failed).toContain("ERR_TIMEOUT means an ensemble that it cannot reach");
      expect(failed).toContain("[consumer-stays-fenced]");
      const { said, failed: backFailed } =
        command === "destroy"
          ? await pegasus.scene.destroy(args)
          : await pegasus.scene.up({ ...args, active: "source" });
      expect(backFailed).toBe("");
      expect(said).not.toContain("recover -f");
    } finally {
      await newEnsemble("start");
    }
  },
);

test("a backup meta that cannot reach the target does not count as started", async () => {
  const args = wrapped("copy");
  const { backup } = await pegasus.leader();
  const route = (verb: string) =>
    pegasus.scene.on(backup, `ip route ${verb} blackhole ${pegasus.scene.newEnsemble[0]?.address}/32`);

  const { failed } = await betweenSteps(up(args), after("pg.checkStopped"), () => route("add"));
  await route("del");

  expect(failed).toContain(`${backup}: the meta server ended by itself after it was started`);
  expect((await pegasus.scene.up(args)).failed).toBe("");
  await goBack(args);
});

test("skipping the wait for the leases breaks the cluster, and the move does not report success", async () => {
  const args = wrapped("recover", (consumer) => (consumer["healthTimeoutSeconds"] = 15));
  await pegasus.setLease(60);
  originals = await pegasus.configs();
  const waiting = handlers["pg.awaitLeases"];
  if (!waiting) throw new Error("nobody waits for the leases");
  const noWait = { ...waiting, apply: async () => undefined };
  const forced = jest.replaceProperty(handlers, "pg.awaitLeases", noWait);
  const { failed } = await pegasus.scene.up(args);
  forced.restore();

  expect(failed).toMatch(/not healthy 15 s after the metas started: .*partitions are fully healthy/);
  expect(failed).toContain("[consumer-stays-fenced]");
  const died = await Promise.all(
    pegasus.replicaServers.map(({ name }) => pegasus.scene.on(name, `${PEGASUS_SERVICE} status || true`)),
  );
  expect(died.join("\n")).toContain("not running");
  await pegasus.setLease(3);
  await untilRecoverable();
  await goBack(args);
  originals = await pegasus.configs();
  before = { ...before, replicaServers: (await pegasus.observe()).replicaServers };
});

test("if a meta is started while the leases run out, the same command recovers once it is stopped", async () => {
  const args = wrapped("recover");
  const { failed } = await betweenSteps(up(args), after("pg.ensureStopped"), async () => {
    await pegasus.service("pg-meta2", "start");
    await pegasus.observe();
  });

  expect(failed).toMatch(/pg-meta2: .*the leases had to run out. Stop it, and run the same command again/);
  await pegasus.service("pg-meta2", "stop");
  await goOn(args);
});

test("if a recovery finds two replicas of three, acceptLost resumes it and every table becomes healthy", async () => {
  const { failed } = await recoverWithout(["pg-rep3"]);

  expect(failed).toMatch(/ERR_OK, but partition 1.0 had only 2 of 3 replicas.*set acceptLost: true/s);
  await goOn(wrapped("recover", (consumer) => (consumer["acceptLost"] = true)));
});

test("if a partition is lost permanently, skipLostPartitions resumes the recovery and reports only that partition", async () => {
  const { failed } = await recoverWithout(pegasus.replicaServers.map(({ name }) => name));

  expect(failed).toContain("skipLostPartitions: true (-l)");
  const said = await goOn(wrapped("recover", (consumer) => (consumer["skipLostPartitions"] = true)));
  expect(said.match(/partition \S+ (has no replica|had only).*/g)).toEqual([
    "partition 1.0 has no replica left, now empty",
  ]);
});

test("acceptLost repeats a recovery that has already run", async () => {
  expect((await recoverTwice()).failed).toMatch(/ERR_SERVICE_ALREADY_RUNNING.*set acceptLost: true/s);

  const said = await goOn(wrapped("recover", (consumer) => (consumer["acceptLost"] = true)));
  expect(said).toContain("recover -f");
});

test("active: source restores the cluster after a recovery that has already run", async () => {
  expect((await recoverTwice()).failed).toMatch(/ERR_SERVICE_ALREADY_RUNNING.*the other side active/s);

  await goBack(wrapped("recover"));
});

/** Migrates by recovery, but sends `recover` twice, as if the first reply had been lost. */
async function recoverTwice(): Promise<Told> {
  const real = handlers["pg.recover"];
  if (!real) throw new Error("nobody recovers");
  const apply: typeof real.apply = (context) => real.apply(context).then(() => real.apply(context));
  const replaced = jest.replaceProperty(handlers, "pg.recover", { ...real, apply });
  return pegasus.scene.up(wrapped("recover")).finally(() => replaced.restore());
}

/** Migrates by recovery, after deleting the replica of partition 1.0 on the given servers just before `recover`. */
async function recoverWithout(names: readonly string[]): Promise<Told> {
  const lose = `${PEGASUS_SERVICE} stop && rm -r /pegasus/data/replica/reps/1.0.pegasus && ${PEGASUS_SERVICE} start`;
  return betweenSteps(up(wrapped("recover")), after("start for recovery"), async () => {
    await Promise.all(names.map((name) => pegasus.scene.on(name, lose)));
    await untilRecoverable();
    const replicaServers = await Promise.all(
      pegasus.replicaServers.map(({ name }) => pegasus.processOn(name)),
    );
    before = { ...before, replicaServers };
  });
}

/**
 * Runs `pulumi up` with the advised arguments, expects an unchanged cluster on the target, and rolls back.
 * @returns the output of the migration
 */
async function goOn(advised: MigrationArgs): Promise<string> {
  const { said, failed } = await pegasus.scene.up(advised);
  expect(failed).toBe("");
  await pegasus.expectOn("new", before);
  await goBack(advised);
  return said;
}

/**
 * Returns the sorted `recover_from_replica_server` values of all meta starts with that `hosts_list`; `-` means unset.
 */
async function startsWith(list: string): Promise<string[]> {
  const notes = (await onMetas("cat /root/starts 2>/dev/null || true")).flatMap((text) => text.split("\n"));
  const starts = notes.flatMap((note) => {
    const words = note.trim().split(/\s+/);
    if (!words.includes(list)) return [];
    return [words.find((word) => word !== list) ?? "-"];
  });
  // Sorted, because either meta server may be the first to lead.
  return starts.sort();
}

/** Waits until every replica server listens. The shell cannot list them while the meta server waits for recovery. */
async function untilRecoverable(): Promise<void> {
  await until("every replica server's port", async () => {
    const open = await Promise.all(
      pegasus.replicaServers.map(({ name }) =>
        pegasus.scene.on(name, "/usr/bin/ss -Hltn 'sport = :34801' | wc -l"),
      ),
    );
    return open.every((count) => count !== "0") ? undefined : open.join(" ");
  });
}

function endpoint(side: "old" | "new") {
  const specs = side === "old" ? pegasus.scene.lab.oldEnsemble : pegasus.scene.newEnsemble;
  return namespaceOn({
    name: side,
    servers: specs.map((spec) => serverAt({ host: dialDirectly(spec), port: 2181 })),
  });
}

async function newEnsemble(verb: "start" | "stop"): Promise<void> {
  const command = serviceCommand(pegasus.scene.target(), verb);
  await Promise.all(pegasus.scene.newEnsemble.map(({ name }) => pegasus.scene.on(name, `${command} 2>&1`)));
  if (verb === "start") await untilQuorum(pegasus.scene.newEnsemble);
}
