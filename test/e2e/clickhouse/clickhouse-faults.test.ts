/**
 * A ClickHouse host loses power or becomes unreachable for the operator, in each phase of a move. The move must
 * succeed, or fail in bounded time with a message that names the host. Once the host is back, the same command must
 * succeed and leave both replicas writable with every row. The tests for a version share one lab, so each migrates
 * with everything that the earlier ones left behind. The last test leaves both ensembles serving.
 *
 * These moves are by snapshot. clickhouse-live-faults.test.ts injects the same faults with the default strategy.
 */
import type { MigrationArgs } from "../../../core/migration/state/args";
import { previewMigration } from "../../../core/operations/migration/preview";
import type { ActiveSide } from "../../../core/engine/operation";
import { NO_LOG_DIR } from "../../../core/zookeeper/protocol/files/file-name";
import { CLICKHOUSE_SERVICE, METRIKA_XML, waitForWritableTables } from "../../lab/clickhouse";
import type { Arguments } from "../../lab/arguments";
import { waitForLabQuorum } from "../../lab/old-zookeeper";
import { pollUntil } from "../../lab/wait";
import {
  simulateCrashAtPoint,
  expectSuccessOrActionableError,
  runWithConcurrentFault,
  withCommandTimeout,
} from "../direct/faults";
import { afterStep } from "../direct/run-points";
import { expectWriterRowsOnAllReplicas, insertClickHouseRow } from "../direct/rows";
import { SOURCE_SERVER_SCRIPT, Scene } from "../direct/scene";
import { CLICKHOUSE_HOST_FAULTS, moveWithLostClickHouseHost } from "../faults/clickhouse-host";

describe.each(["25.8", "18.16"] as const)("ClickHouse %s", (clickhouseVersion) => {
  let scene: Scene;
  beforeAll(async () => {
    scene = await Scene.open("clickhouse-single", { strategy: "snapshot", clickhouseVersion });
  });
  afterAll(() => scene?.close());

  const buildArgsForActiveSide = (active: ActiveSide) =>
    scene.buildArgs((input) => {
      input.consumers = input["lab consumers"] as Arguments["consumers"];
      input["active"] = active;
    });

  let row = 0;
  const insertTestRow = (id: number) => insertClickHouseRow(scene.lab.clickhouse, "faults", id);
  const expectRowCountOnAllReplicas = (count: number) =>
    expectWriterRowsOnAllReplicas(scene.lab.clickhouse, "faults", count);

  test.each(CLICKHOUSE_HOST_FAULTS)("%s %s on the way to the %s", async (name, fault, to, point) => {
    const written = ++row;
    await insertTestRow(written);
    await moveWithLostClickHouseHost(scene, buildArgsForActiveSide(to), { name, fault, point });
    await expectRowCountOnAllReplicas(written);
  });

  /**
   * Reboots ck1 after the copy, so that it is not repointed, and inserts a row while it uses the source.
   * @param afterReboot makes the source serve again
   */
  async function writeToSourceAfterCopy(
    args: MigrationArgs,
    afterReboot: () => Promise<unknown>,
  ): Promise<void> {
    const result = await runWithConcurrentFault(
      (onStep) => scene.up(args, onStep),
      afterStep("zk.verifyTree"),
      () => scene.lab.host("ck1").kill(),
    );
    expectSuccessOrActionableError(result, "ck1");
    await scene.lab.host("ck1").start();
    await afterReboot();
    const written = ++row;
    await pollUntil("ck1 takes a row", () => insertTestRow(written).then(() => undefined, String));
  }

  test("a replica that never comes back blocks neither direction once it is removed from the arguments", async () => {
    const buildArgsWithoutCk2 = (active: ActiveSide) => {
      const [clickhouse] = buildArgsForActiveSide(active).consumers;
      if (clickhouse?.kind !== "clickhouse") throw new Error("the lab's consumer is ClickHouse");
      const { ck2: _gone, ...hosts } = clickhouse.hosts;
      return { ...buildArgsForActiveSide(active), consumers: [{ ...clickhouse, hosts }] };
    };
    const written = ++row;
    await insertTestRow(written);
    const crash = simulateCrashAtPoint(afterStep("ck.edit", { host: "ck2" }));
    expect((await withCommandTimeout(scene.up(buildArgsForActiveSide("target"), crash))).failed).toContain(
      "dies here",
    );
    await scene.lab.host("ck2").kill();
    expect((await withCommandTimeout(scene.up(buildArgsForActiveSide("target")))).failed).toContain("ck2");
    expect((await withCommandTimeout(scene.up(buildArgsForActiveSide("source")))).failed).toContain("ck2");

    expect(await withCommandTimeout(scene.up(buildArgsWithoutCk2("source")))).toMatchObject({ failed: "" });
    await waitForWritableTables(scene.lab.clickhouse.slice(0, 1));
    await scene.lab.host("ck2").start();
    // Brings ck2 back as a user would, by restoring its configuration from the provider's backup.
    await scene.runOnHost("ck2", 'cp -p /var/lib/pulumi-zookeeper/*/originals"$1" "$1"', METRIKA_XML);
    await scene.runOnHost("ck2", `${CLICKHOUSE_SERVICE} restart`);
    await expectRowCountOnAllReplicas(written);
  });

  test("the preview of an interrupted move says what up will do, and a move after the undo waits for ClickHouse to recover", async () => {
    const written = ++row;
    await insertTestRow(written);
    const crashAfter = async (step: string) => {
      const crash = simulateCrashAtPoint(afterStep(step));
      const { failed } = await withCommandTimeout(scene.up(buildArgsForActiveSide("target"), crash));
      expect(failed).toContain("dies here");
    };
    const previewMove = (active: ActiveSide) =>
      previewMigration(buildArgsForActiveSide(active), { log: () => undefined });
    const begun = expect.stringMatching(/^the move to the target, begun \S+ by /);
    await crashAfter("zk.seed");
    expect(await previewMove("target")).toMatchObject({ plan: { Resumes: begun } });

    // The source is frozen by now, and a move that was interrupted under its lease is never resumed.
    await crashAfter("zk.start");
    expect(await previewMove("target")).toMatchObject({
      plan: { Undoes: begun, Then: expect.stringContaining("the move to the target is planned once") },
    });
    expect(await previewMove("source")).toMatchObject({
      plan: { Undoes: begun, Then: "the source serves as before" },
    });
    expect(await withCommandTimeout(scene.up(buildArgsForActiveSide("source")))).toMatchObject({
      failed: "",
    });

    expect(await withCommandTimeout(scene.up(buildArgsForActiveSide("target")))).toMatchObject({
      failed: "",
    });
    await expectRowCountOnAllReplicas(written);
  });

  test("if the disabled source is started by hand and takes a write, both directions are refused and the write stays", async () => {
    expect(await withCommandTimeout(scene.up(buildArgsForActiveSide("source")))).toMatchObject({
      failed: "",
    });
    await writeToSourceAfterCopy(buildArgsForActiveSide("target"), async () => {
      for (const { name } of scene.lab.oldEnsemble) {
        await scene.lab.host(name).kill();
        await scene.lab.host(name).start();
        await pollUntil(`${name}: its server has tried to start`, async () =>
          (await scene.runOnHost(name, "cat /var/log/zookeeper/*")).includes(NO_LOG_DIR)
            ? undefined
            : "not yet",
        );
        await pollUntil(
          `${name}: its server has ended`,
          async () => (await scene.runOnHost(name, "pgrep -x java || true")) || undefined,
        );
        await scene.reenableAndStartServer(name, `${SOURCE_SERVER_SCRIPT} start`);
      }
      await waitForLabQuorum(scene.lab.oldEnsemble);
    });

    // The move itself has finished, so its verification refuses before any consumer is repointed.
    expect((await withCommandTimeout(scene.up(buildArgsForActiveSide("target")))).failed).toMatch(
      /zk-old1: the old ensemble is serving again.*\[source-serves-again\]/,
    );
    // After the commit, going back copies the target's data over the source's.
    expect((await withCommandTimeout(scene.up(buildArgsForActiveSide("source")))).failed).toMatch(
      /zk-old1: there are .* clients have written there.*\[writes-would-be-replaced\]/,
    );
    await expectRowCountOnAllReplicas(row);
  });
});
