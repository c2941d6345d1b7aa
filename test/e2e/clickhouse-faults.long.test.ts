/**
 * A ClickHouse host loses power or becomes unreachable for the operator, in each phase of a move. The move must
 * succeed, or fail in bounded time with a message that names the host. Once the host is back, the same command must
 * succeed and leave both replicas writable with every row. The tests for a version share one lab, and the last test
 * migrates with everything that the others left behind.
 *
 * These moves are by snapshot. clickhouse-live-faults.long.test.ts injects the same faults with the default strategy.
 */
import type { MigrationArgs } from "../../core/migration/state/args";
import { previewMigration } from "../../core/migration/operations/preview";
import type { ActiveSide } from "../../core/engine/operation";
import { CLICKHOUSE_SERVICE, METRIKA_XML, untilWritable } from "../lab/clickhouse";
import type { Arguments } from "../lab/arguments";
import { untilQuorum } from "../lab/old-zookeeper";
import { until } from "../lab/wait";
import { diesAt, expectSaid, happening, within } from "./direct/faults";
import { after } from "./direct/places";
import { expectRowsOf, insertRow } from "./direct/rows";
import { OLD_SERVER, Scene } from "./direct/scene";
import { CLICKHOUSE_LOSSES, moveLosing } from "./faults/clickhouse-host";

describe.each(["25.8", "18.16"] as const)("ClickHouse %s", (clickhouseVersion) => {
  let scene: Scene;
  beforeAll(async () => {
    scene = await Scene.open("clickhouse-single", { strategy: "snapshot", clickhouseVersion });
  });
  afterAll(() => scene?.close());

  const args = (active: ActiveSide) =>
    scene.args((input) => {
      input.consumers = input["lab consumers"] as Arguments["consumers"];
      input["active"] = active;
    });

  let row = 0;
  const insert = (id: number) => insertRow(scene.lab.clickhouse, "faults", id);
  const expectRows = (count: number) => expectRowsOf(scene.lab.clickhouse, "faults", count);

  test.each(CLICKHOUSE_LOSSES)("%s %s on the way to the %s", async (name, fault, to, place) => {
    const written = ++row;
    await insert(written);
    await moveLosing(scene, args(to), { name, fault, place });
    await expectRows(written);
  });

  describe("a write to the source after the copy stops the migration, and the rollback keeps the write", () => {
    async function refusedThenBack(to: (active: ActiveSide) => MigrationArgs, boot: () => Promise<unknown>) {
      const told = await happening(
        (onStep) => scene.up(to("target"), onStep),
        after("zk.verifyTree"),
        () => scene.lab.host("ck1").kill(),
      );
      expectSaid(told, "ck1");
      await scene.lab.host("ck1").start();
      await boot();
      const written = ++row;
      await until("ck1 takes a row", () => insert(written).then(() => undefined, String));

      const { failed } = await within(scene.up(to("target")));
      expect(await within(scene.up(to("source")))).toMatchObject({ failed: "" });
      await expectRows(written);
      return failed;
    }

    test("with fence consumersOnly, when a ClickHouse host reboots", async () => {
      const onlyConsumers = (active: ActiveSide) => ({ ...args(active), fence: "consumersOnly" as const });
      const failed = await refusedThenBack(onlyConsumers, async () => undefined);
      expect(failed).toContain("ck1 (connected to 10.");
      expect(failed).toContain("was started after it was fenced");
    });

    test("with fence stopSource, when the source host reboots and its disabled server is started by hand", async () => {
      const failed = await refusedThenBack(args, async () => {
        for (const { name } of scene.lab.oldEnsemble) {
          await scene.lab.host(name).kill();
          await scene.lab.host(name).start();
          await until(`${name}: its server has tried to start`, async () =>
            /invalid magic number/.test(await scene.on(name, "cat /var/log/zookeeper/*"))
              ? undefined
              : "not yet",
          );
          await until(
            `${name}: its server has ended`,
            async () => (await scene.on(name, "pgrep -x java || true")) || undefined,
          );
          await scene.startAllTheSame(name, `${OLD_SERVER} start`);
        }
        await untilQuorum(scene.lab.oldEnsemble);
      });
      expect(failed).toContain("zk-old1: found the ensemble serving");
    });
  });

  test("a replica that never comes back blocks neither direction once it is removed from the arguments", async () => {
    const without = (active: ActiveSide) => {
      const [clickhouse] = args(active).consumers;
      if (clickhouse?.kind !== "clickhouse") throw new Error("the lab's consumer is ClickHouse");
      const { ck2: _gone, ...hosts } = clickhouse.hosts;
      return { ...args(active), consumers: [{ ...clickhouse, hosts }] };
    };
    const written = ++row;
    await insert(written);
    const dies = diesAt(after("ck.edit", { host: "ck2" }));
    expect((await within(scene.up(args("target"), dies))).failed).toContain("dies here");
    await scene.lab.host("ck2").kill();
    expect((await within(scene.up(args("target")))).failed).toContain("ck2");
    expect((await within(scene.up(args("source")))).failed).toContain("ck2");

    expect(await within(scene.up(without("source")))).toMatchObject({ failed: "" });
    await untilWritable(scene.lab.clickhouse.slice(0, 1));
    await scene.lab.host("ck2").start();
    // A user would bring this host back by restoring its configuration from the backup.
    await scene.on("ck2", 'cp -p /var/lib/pulumi-zookeeper/*/originals"$1" "$1"', METRIKA_XML);
    await scene.on("ck2", `${CLICKHOUSE_SERVICE} restart`);
    await expectRows(written);
  });

  test("the preview of an interrupted move says what up will do, and a move after the undo waits for ClickHouse to recover", async () => {
    const written = ++row;
    await insert(written);
    const dies = diesAt(after("zk.start"));
    expect((await within(scene.up(args("target"), dies))).failed).toContain("dies here");
    const previewOf = (active: ActiveSide) => previewMigration(args(active), { say: () => undefined });
    const begun = expect.stringMatching(/^the move to the target, begun \S+ by /);
    expect(await previewOf("target")).toMatchObject({ plan: { Resumes: begun } });
    expect(await previewOf("source")).toMatchObject({
      plan: { Undoes: begun, Then: "the source serves as before" },
    });
    expect(await within(scene.up(args("source")))).toMatchObject({ failed: "" });

    expect(await within(scene.up(args("target")))).toMatchObject({ failed: "" });
    await expectRows(written);
  });
});
