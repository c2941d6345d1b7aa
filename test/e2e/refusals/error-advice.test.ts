/**
 * Checks the advice in errors that occur after the fence. Each test follows the advice, previews and runs it, and
 * expects every acknowledged write. docs/internals/recovery-advice.md lists the tests for all other advice. The tests share one lab, and
 * each continues from the state that the previous test left.
 */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { migrationLifecycle } from "../../../providers/zk-data-migration";
import type { MigrationArgs } from "../../../core/migration/state/args";
import { isMigrationUpToDate, previewMigration } from "../../../core/operations/migration/preview";
import { formatStatus, WRITES_NOT_PAUSED } from "../../../core/migration/session/status";
import { observeStatus } from "../../../core/operations/migration/status";
import { formatServiceCommand } from "../../../core/zookeeper/server/build-ensemble";
import { backUpData } from "../../../core/zookeeper/steps/undo/back-up-data";
import { undoGuard } from "../../../core/zookeeper/steps/undo/undo-guard";
import { formatLabConnectString, ZK_DATA_DIR, ZK_DATA_LOG_DIR } from "../../lab/layout";
import { queryServerMode, waitForLabQuorum } from "../../lab/old-zookeeper";
import { pollUntil } from "../../lab/wait";
import {
  runWithFaultBetweenSteps,
  cutOffFromOperator,
  simulateCrashAtPoint,
  reconnectToOperator,
  withFailingFirewallTools,
} from "../direct/faults";
import { afterStep, FROZEN } from "../direct/run-points";
import {
  SOURCE_SERVER_SCRIPT,
  Scene,
  captureRun,
  type StepListener,
  type CapturedRun,
  TARGET_SERVER_SCRIPT,
} from "../direct/scene";
import { readTree, withZooKeeperSession, createZnodes } from "../direct/tree";
import { readLossTokens } from "../../loss-tokens";

const SILENT = { log: () => undefined };
const LOST_HOSTS = ["zk-new2", "zk-new3"];

const reports = mkdtempSync(join(tmpdir(), "advice-"));

let scene: Scene;
/** The paths of all acknowledged writes, except for writes whose loss a test has accepted. */
const acknowledged: string[] = [];

beforeAll(async () => {
  scene = await Scene.open("zookeeper", { strategy: "snapshot" });
  acknowledged.push(...(await createZnodes(scene.lab.inventory.old, "/before", 10)));
});
afterAll(() => scene?.close());
afterAll(() => rmSync(reports, { recursive: true }));

const buildArgs = (change: object = {}) => scene.buildArgs((input) => Object.assign(input, change));

/**
 * Runs `pulumi up` with the advised arguments. The preview and the run must succeed, and no write may be missing.
 * @param servers the connect string to read from; by default all servers of the active side
 */
async function expectAdvisedUpSucceeds(advised: MigrationArgs, servers?: string): Promise<CapturedRun> {
  expect(await previewMigration(advised, SILENT)).not.toHaveProperty("problems");
  const result = await scene.up(advised);
  expect(result).toMatchObject({ failed: "" });
  const tree = await readTree(servers ?? scene.lab.inventory[advised.active === "target" ? "new" : "old"]);
  expect(acknowledged.filter((path) => !(path in tree))).toEqual([]);
  expect(formatStatus()).toBe(WRITES_NOT_PAUSED);
  expect(await isMigrationUpToDate(advised, SILENT)).toBe(true);
  return result;
}

/** Makes the `start` command of the server script `script` on `host` fail while `act` runs. */
async function withFailingServerStart<T>(host: string, script: string, act: () => Promise<T>): Promise<T> {
  await scene.runOnHost(host, `cp -p "$1" "$1.good"; sed -i '2i [ "$1" != start ] || exit 1' "$1"`, script);
  return act().finally(() => scene.runOnHost(host, 'mv "$1.good" "$1"', script));
}

/** Writes on the given servers as an undeclared client, and returns the created paths. */
async function writeAsUndeclaredClient(names: readonly string[], parent: string): Promise<string[]> {
  const servers = names.map((name) => scene.lab.host(name).spec);
  await waitForLabQuorum(servers);
  return createZnodes(servers.map(({ address }) => `${address}:2181`).join(","), parent, 5);
}

/**
 * Returns a test body that runs while no host has a working firewall. A move by snapshot then kills the abandoned servers
 * at the pin, and its destination is open to clients from the start.
 *
 * These tests must come before the first live move. Once a move has forwarded, a firewall that cannot be listed counts as
 * a leftover forwarding, so the migration would never be up to date.
 */
function withoutFirewalls(body: () => Promise<void>): () => Promise<void> {
  const disableOnHost =
    (act: () => Promise<void>, { name }: { readonly name: string }) =>
    () =>
      withFailingFirewallTools(scene.lab.host(name), act);
  return () => scene.lab.specs.reduce(disableOnHost, body)();
}

/** Makes a client write just before the next undo looks for such writes. */
function writeBeforeUndo(write: () => Promise<unknown>): void {
  const { undo } = undoGuard.handler;
  jest.spyOn(undoGuard.handler, "undo").mockImplementationOnce(async (context) => {
    await write();
    return undo?.(context);
  });
}

const killOrStartTargetMajority = (how: "kill" | "start") =>
  Promise.all(LOST_HOSTS.map((name) => scene.lab.host(name)[how]()));

test(
  "if a target server does not start and a client writes to the others, the same command resumes after the fix",
  withoutFirewalls(async () => {
    writeBeforeUndo(async () =>
      acknowledged.push(...(await writeAsUndeclaredClient(["zk-new1", "zk-new2"], "/early"))),
    );

    const { failed } = await withFailingServerStart("zk-new3", TARGET_SERVER_SCRIPT, () =>
      scene.up(buildArgs()),
    );

    expect(failed).toMatch(/zk-new3.*create \/early.*nothing is undone.*run the same command again/s);
    await expectAdvisedUpSucceeds(buildArgs());
  }),
);

test(
  "if a source server does not start and a client writes to the others, its token discards only those writes",
  withoutFirewalls(async () => {
    await withFailingServerStart("zk-old3", SOURCE_SERVER_SCRIPT, async () => {
      writeBeforeUndo(() => writeAsUndeclaredClient(["zk-old1", "zk-old2"], "/stray"));

      const kept = await scene.up(buildArgs({ active: "source" }));
      expect(kept.failed).toMatch(/nothing is undone.*at a loss, with active: target/s);

      await expectAdvisedUpSucceeds(buildArgs({ acceptLoss: readLossTokens(kept.failed) }));
    });
    await scene.runOnHost("zk-old1", `grep -rq /stray/n4 ${ZK_DATA_LOG_DIR}/version-2.aside-*`);
  }),
);

test("if destroy is refused until an argument is changed, up with active: source applies the new argument", async () => {
  // Converts the properties to JSON and back, because Pulumi's engine passes them as plain JSON.
  const deleteMigrationResource = (change: object) => {
    const stored = JSON.stringify(scene.buildRawArgs((input) => Object.assign(input, { reports }, change)));
    return captureRun(() => migrationLifecycle.delete("", JSON.parse(stored) as Record<string, unknown>));
  };
  await withZooKeeperSession(scene.lab.inventory.new, async (client) => {
    await client.create("/foreign", "");
    acknowledged.push("/foreign");
    expect((await deleteMigrationResource({})).failed).toMatch(
      /acceptForeignClients.*set it and active: source, run pulumi up, and then pulumi destroy/s,
    );

    const changed = { acceptForeignClients: true, active: "source" };
    await expectAdvisedUpSucceeds(buildArgs(changed));
    expect(await deleteMigrationResource(changed)).toMatchObject({ failed: "" });
  });
});

test(
  "if most target hosts lose power after a client's write, the same command keeps the write once they are back",
  withoutFirewalls(async () => {
    const { failed } = await runWithFaultBetweenSteps(
      (onStep) => scene.up(buildArgs(), onStep),
      afterStep("zk.awaitQuorum"),
      async () => {
        acknowledged.push(...(await createZnodes(scene.lab.inventory.new, "/unseen", 5)));
        await killOrStartTargetMajority("kill");
      },
    );

    expect(failed).toMatch(/Undoing it failed too.*Bring the hosts back, and run the same command again/s);
    await killOrStartTargetMajority("start");
    await expectAdvisedUpSucceeds(buildArgs());
    await expectAdvisedUpSucceeds(buildArgs({ active: "source" }));
  }),
);

test(
  "if no source server starts during an undo, the same command finishes once the source is started by hand",
  withoutFirewalls(async () => {
    const back = buildArgs({ active: "source" });
    const { oldEnsemble } = scene.lab;
    expect((await scene.up(buildArgs(), simulateCrashAtPoint(afterStep("zk.awaitQuorum")))).failed).toContain(
      "dies here",
    );

    const { failed } = await withFailingServerStart("zk-old1", SOURCE_SERVER_SCRIPT, () =>
      withFailingServerStart("zk-old2", SOURCE_SERVER_SCRIPT, () =>
        withFailingServerStart("zk-old3", SOURCE_SERVER_SCRIPT, () => scene.up(back)),
      ),
    );

    expect(failed).toContain(
      "this may be the only copy. Start that ensemble, and run the same command again",
    );
    await Promise.all(oldEnsemble.map(({ name }) => scene.runOnHost(name, `${SOURCE_SERVER_SCRIPT} start`)));
    await waitForLabQuorum(oldEnsemble);
    expect((await expectAdvisedUpSucceeds(back)).output).toContain("zk-new1  restore version-2");
  }),
);

test("if most target hosts die after a live cutover, a token accepts that loss, but not a later one", async () => {
  const buildLiveArgs = (change = {}) => buildArgs({ strategy: "live", ...change });
  expect((await scene.up(buildLiveArgs(), simulateCrashAtPoint(afterStep("open")))).failed).toContain(
    "dies here",
  );
  await killOrStartTargetMajority("kill");

  const { failed } = await scene.up(buildLiveArgs({ active: "source" }));

  expect(failed).toContain("[too-few-usable-disks]");
  const first = buildLiveArgs({ active: "source", acceptLoss: readLossTokens(failed) });
  expect((await scene.up(first, simulateCrashAtPoint(afterStep("zk.backUpData")))).failed).toContain(
    "dies here",
  );

  await killOrStartTargetMajority("start");
  await Promise.all(LOST_HOSTS.map((name) => scene.runOnHost(name, buildTargetServiceCommand("start"))));
  await waitForLabQuorum(scene.newEnsemble);
  const later = await createZnodes(scene.lab.inventory.new, "/later", 3);
  await killOrStartTargetMajority("kill");
  const second = await scene.up(first);
  expect(second.failed).toContain("[too-few-usable-disks]");
  expect(readLossTokens(second.failed)).not.toEqual(readLossTokens(failed));

  await expectAdvisedUpSucceeds(
    buildLiveArgs({ active: "source", acceptLoss: readLossTokens(second.failed) }),
  );
  expect(Object.keys(await readTree(scene.lab.inventory.old))).toEqual(expect.arrayContaining(later));
  await killOrStartTargetMajority("start");
  await expectAdvisedUpSucceeds(buildLiveArgs({ active: "source" }));
});

test("if a target server is started during an undo, the same command restores its data once it is stopped", async () => {
  const back = buildArgs({ active: "source" });
  expect((await scene.up(buildArgs(), simulateCrashAtPoint(afterStep("zk.awaitQuorum")))).failed).toContain(
    "dies here",
  );
  const { undo } = backUpData.handler;
  const meddling = jest.spyOn(backUpData.handler, "undo").mockImplementation(async (context) => {
    if (context.step.host === "zk-new1") {
      await scene.reenableAndStartServer("zk-new1", buildTargetServiceCommand("start"));
      await waitForSrvrReply("zk-new1", "not currently serving");
    }
    return undo?.(context);
  });

  const { output } = await scene.up(back).finally(() => meddling.mockRestore());

  expect(output).toMatch(/zk-new1.*the server runs.*stop it, and run the same command again/s);
  expect(output).not.toContain("zk-new1  restore version-2");
  await scene.runOnHost("zk-new1", buildTargetServiceCommand("stop"));
  await waitForSrvrReply("zk-new1", "ECONNREFUSED");
  expect((await expectAdvisedUpSucceeds(back)).output).toContain("zk-new1  restore version-2");
});

test("if the source loses its files when it stops, it is not restarted empty, and the move succeeds once they are restored", async () => {
  const buildLiveArgs = (active = "target") => buildArgs({ strategy: "live", active });
  const { oldEnsemble, inventory } = scene.lab;
  const runOnSourceHosts = (script: string) =>
    Promise.all(
      oldEnsemble.map(({ name }) =>
        scene.runOnHost(name, `for dir; do ${script}; done`, ZK_DATA_DIR, ZK_DATA_LOG_DIR),
      ),
    );
  acknowledged.push(...(await createZnodes(inventory.old, "/vanishing", 5)));

  expect((await scene.up(buildLiveArgs(), simulateCrashAtPoint(FROZEN))).failed).toContain("dies here");
  await Promise.all(oldEnsemble.map(({ name }) => scene.runOnHost(name, "pkill -9 -x java")));
  await runOnSourceHosts('mv "$dir/version-2" "$dir/lost" && mkdir "$dir/version-2"');

  const { failed } = await scene.up(buildLiveArgs());

  expect(failed).toMatch(/The source has lost data.*most recent copy is in .* on zk-new1, zk-new2, zk-new3/s);
  expect(failed).not.toContain("serves again");
  for (const { name } of oldEnsemble) await waitForSrvrReply(name, "ECONNREFUSED");
  await runOnSourceHosts('rmdir "$dir/version-2" && mv "$dir/lost" "$dir/version-2"');
  await expectAdvisedUpSucceeds(buildLiveArgs());
  await expectAdvisedUpSucceeds(buildLiveArgs("source"));
});

test("if a firewall keeps clients from the target, up fails and status is critical until the port is open", async () => {
  const buildLiveArgs = (active = "target") => buildArgs({ strategy: "live", active });
  const runOnTargetHosts = (script: string) =>
    Promise.all(scene.newEnsemble.map(({ name }) => scene.runOnHost(name, script)));
  const rule = "iifname != lo tcp dport 2181 reject with tcp reset";
  await runOnTargetHosts(
    `nft "table ip other { chain in { type filter hook input priority 0; ${rule}; }; }"`,
  );

  const { failed } = await scene.up(buildLiveArgs());

  expect(failed).toMatch(/0 of 3 voters open to clients.*outcome-not-verified/s);
  expect(formatStatus()).toContain("WRITES ARE PAUSED");
  expect(await observeStatus(buildLiveArgs())).toMatchObject({ level: "critical" });
  await runOnTargetHosts("nft delete table ip other");
  await expectAdvisedUpSucceeds(buildLiveArgs());
  await expectAdvisedUpSucceeds(buildLiveArgs("source"));
});

test("if a source host is lost while it replicates, the rollback waits until it is off, and its server rejoins later", async () => {
  const NAME = "zk-old2";
  const host = scene.lab.host(NAME);
  const buildLiveArgs = (active: string) => buildArgs({ strategy: "live", active });
  await expectAdvisedUpSucceeds(buildLiveArgs("target"));
  acknowledged.push(...(await createZnodes(scene.lab.inventory.new, "/before-the-loss", 5)));
  const rollBack = (onStep?: StepListener) => scene.up(buildLiveArgs("source"), onStep);
  const lost = await runWithFaultBetweenSteps(rollBack, afterStep("zk.awaitQuorum"), () =>
    cutOffFromOperator(scene, NAME),
  );
  expect(lost.failed).toContain(NAME);
  acknowledged.push(...(await createZnodes(scene.lab.inventory.new, "/after-the-loss", 5)));

  expect((await rollBack()).failed).toContain("[stray-server-may-lead]");

  await reconnectToOperator(scene, NAME);
  await host.kill();
  const rolledBack = await rollBack();
  expect(rolledBack.failed).toBe("");
  expect(rolledBack.output).toContain(`${NAME}: deferred`);

  await host.start();
  expect(await isMigrationUpToDate(buildLiveArgs("source"), SILENT)).toBe(false);
  await expectAdvisedUpSucceeds(buildLiveArgs("source"), formatLabConnectString([host.spec]));
  await waitForLabQuorum(scene.lab.oldEnsemble);
});

describe("a target host that is unreachable at a live cutover is opened to clients by the next up", () => {
  const NAME = "zk-new3";
  const buildLiveArgs = (active = "target") => buildArgs({ strategy: "live", active });

  async function migrateWithFaultAfterCutover(fault: () => Promise<unknown>): Promise<void> {
    const up = (onStep: StepListener) => scene.up(buildLiveArgs(), onStep);
    const result = await runWithFaultBetweenSteps(up, afterStep("zk.cutover"), fault);

    expect(result.failed).toBe("");
    expect(result.output).toContain(`${NAME}  deferred "check that client port`);
  }

  async function expectUpCompletesDeferredSteps(parent: string): Promise<void> {
    const alone = formatLabConnectString([scene.lab.host(NAME).spec]);
    expect(JSON.stringify((await observeStatus(buildLiveArgs())).findings)).toContain("deferred");
    expect(await isMigrationUpToDate(buildLiveArgs(), SILENT)).toBe(false);

    expect(await scene.up(buildLiveArgs())).toMatchObject({ failed: "" });

    await waitForLabQuorum(scene.newEnsemble);
    acknowledged.push(...(await createZnodes(alone, parent, 5)));
    await expectAdvisedUpSucceeds(buildLiveArgs(), alone);
    expect(await observeStatus(buildLiveArgs())).toMatchObject({ level: "ok" });
  }

  test("after the host was cut off from the operator", async () => {
    await migrateWithFaultAfterCutover(() => cutOffFromOperator(scene, NAME));
    await reconnectToOperator(scene, NAME);
    await scene.runOnHost(NAME, "flock --wait 60 /var/lib/pulumi-zookeeper/lock true");

    await expectUpCompletesDeferredSteps("/unanswered");
    await expectAdvisedUpSucceeds(buildLiveArgs("source"));
  });

  test("after the host lost power", async () => {
    const host = scene.lab.host(NAME);
    await migrateWithFaultAfterCutover(() => host.kill());
    await host.start();

    await expectUpCompletesDeferredSteps("/unreached");
  });
});

function buildTargetServiceCommand(verb: "start" | "stop"): string {
  return `${formatServiceCommand(scene.buildTargetArgs(), verb)} 2>&1`;
}

/** Waits until the server's reply to `srvr`, or the connection error, contains `words`. */
function waitForSrvrReply(name: string, words: string): Promise<void> {
  return pollUntil(`${name}: ${words}`, async () => {
    const answer = await queryServerMode(scene.lab.host(name).spec);
    return answer.includes(words) ? undefined : answer;
  });
}
