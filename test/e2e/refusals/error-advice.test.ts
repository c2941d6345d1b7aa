/**
 * Checks the advice in errors that occur after the fence. Each test follows the advice, previews and runs it, and
 * expects every acknowledged write. docs/internals/recovery-advice.md lists the tests for all other advice. The tests share one lab, and
 * each continues from the state that the previous test left.
 */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { formatStatus, WRITES_NOT_PAUSED } from "../../../core/migration/session/status";
import type { MigrationArgs } from "../../../core/migration/state/args";
import { isMigrationUpToDate, previewMigration } from "../../../core/operations/migration/preview";
import { observeStatus } from "../../../core/operations/migration/status";
import { formatServiceCommand } from "../../../core/zookeeper/server/build-ensemble";
import { backUpData } from "../../../core/zookeeper/steps/undo/back-up-data";
import { undoGuard } from "../../../core/zookeeper/steps/undo/undo-guard";
import { migrationLifecycle } from "../../../providers/zk-data-migration";
import { formatLabConnectString } from "../../lab/layout";
import { queryServerMode, waitForLabQuorum } from "../../lab/old-zookeeper";
import { pollUntil } from "../../lab/wait";
import { readLossTokens } from "../../loss-tokens";
import {
  runWithFaultBetweenSteps,
  cutOffFromOperator,
  simulateCrashAtPoint,
  reconnectToOperator,
  withFailingFirewallTools,
} from "../direct/faults";
import { afterStep } from "../direct/run-points";
import {
  SOURCE_SERVER_SCRIPT,
  Scene,
  captureRun,
  TARGET_SERVER_SCRIPT,
  type CapturedRun,
} from "../direct/scene";
import { readTree, withZooKeeperSession, createZnodes } from "../direct/tree";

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

    expect(failed).toMatch(/zk-new3.*create \/early.*\[past-point-of-no-return\]/s);
    await expectAdvisedUpSucceeds(buildArgs());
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
      /\[foreign-clients\].*active: source.*pulumi destroy/s,
    );

    const changed = { acceptForeignClients: true, active: "source" };
    await expectAdvisedUpSucceeds(buildArgs(changed));
    expect(await deleteMigrationResource(changed)).toMatchObject({ failed: "" });
  });
});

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

    expect(failed).toContain("[only-copy-kept]");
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

  expect(output).toMatch(/zk-new1.*\[server-runs-during-backup\]/s);
  expect(output).not.toContain("zk-new1  restore version-2");
  await scene.runOnHost("zk-new1", buildTargetServiceCommand("stop"));
  await waitForSrvrReply("zk-new1", "ECONNREFUSED");
  expect((await expectAdvisedUpSucceeds(back)).output).toContain("zk-new1  restore version-2");
});

test("a target host that is unreachable at a live cutover is opened to clients by the next up", async () => {
  const name = "zk-new3";
  const args = buildArgs({ strategy: "live" });
  const result = await runWithFaultBetweenSteps(
    (onStep) => scene.up(args, onStep),
    afterStep("zk.cutover"),
    () => cutOffFromOperator(scene, name),
  );
  await reconnectToOperator(scene, name);
  expect(result).toMatchObject({ failed: "", output: expect.stringContaining(`${name}  deferred`) });
  await scene.runOnHost(name, "flock --wait 60 /var/lib/pulumi-zookeeper/lock true");
  expect(await isMigrationUpToDate(args, SILENT)).toBe(false);

  expect(await scene.up(args)).toMatchObject({ failed: "" });
  await waitForLabQuorum(scene.newEnsemble);
  const alone = formatLabConnectString([scene.lab.host(name).spec]);
  acknowledged.push(...(await createZnodes(alone, "/unanswered", 5)));
  await expectAdvisedUpSucceeds(args, alone);
  expect(await observeStatus(args)).toMatchObject({ level: "ok" });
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
