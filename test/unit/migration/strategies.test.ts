/** What each strategy allows, and what `auto` chooses. */
import { HostUnreachable, Refusal } from "../../../core/engine/errors";
import { StepFailed } from "../../../core/engine/execute";
import { likeBefore } from "../../../core/migration/strategies/choose-strategy";
import { MoveUndone, RollbackRefused } from "../../../core/migration/guard";
import { migrationSchema } from "../../../core/migration/schema";
import { planMoveOffline } from "../../../core/migration/plan/offline";
import { strategyOf, targetStartsWithData } from "../../../core/migration/strategies/kinds";
import { followOrigin } from "../../../core/zookeeper/live/follow-step";
import { runWith, step } from "../engine/scene";
import { ensembleInput, existing } from "../zookeeper/samples";

const asking = (strategy: unknown, more = {}) =>
  migrationSchema.parse({ source: existing, target: ensembleInput(), strategy, ...more });
const planBy = (strategy: string) => planMoveOffline(asking(strategy), "target");

test("live needs a stopped source, and auto knows that", () => {
  const fence = "consumersOnly";
  expect(() => asking("live", { fence })).toThrow("snapshot where the fence is consumersOnly");
  expect(strategyOf(asking("auto", { fence })).says).toBe("snapshot");
  expect(strategyOf(asking("auto")).says).toBe("live");
});

test("only a target that must follow live waits for its data", () => {
  const written = [undefined, null, "auto", "live", "snapshot", "lve", { kind: "none" }];
  expect(written.filter(targetStartsWithData)).toEqual(["live"]);
});

test.each([
  ["auto", "live", "live"],
  ["auto", "snapshot", "snapshot"],
  ["snapshot", "live", "snapshot"],
])("with %s, a move by %s rolls back by %s", (asked, there, back) => {
  expect(likeBefore(asking(asked), runWith({ plan: planBy(there) })).strategy).toBe(back);
});

describe("auto after a failure", () => {
  const impossible = new Refusal([{ where: "zk-old2", found: "no firewall", expected: "one", fix: "" }]);
  const lost = new HostUnreachable("zk-new2", "connection lost", "");
  const retry = ({
    asked = "auto",
    planned = "live",
    kind = followOrigin.kind,
    hadFenced = false,
    reason = impossible as Error,
    Failed = RollbackRefused as typeof MoveUndone,
  }) => {
    const cause = new StepFailed(step("one", { kind }), "failed", { cause: reason });
    const error = new Failed({ cause, leftOvers: [], fenced: [], hadFenced });
    return strategyOf(asking(asked)).choose?.afterFailure(planBy(planned), error)?.strategy;
  };

  test.each([lost, impossible])("never turns a live move forward into one by snapshot: %s", (reason) => {
    expect(retry({ Failed: MoveUndone, kind: "zk.handOver", reason })).toBeUndefined();
  });

  test("goes on with a rollback by snapshot only if following is impossible, before the fence", () => {
    expect(retry({})).toBe("snapshot");
    const others = [{ asked: "live" }, { planned: "snapshot" }, { kind: "zk.stop" }, { hadFenced: true }];
    for (const other of [...others, { reason: lost }]) expect(retry(other)).toBeUndefined();
  });

  test("says so in the preview of a live rollback", () => {
    const { choose } = strategyOf(asking("auto"));
    expect(choose?.warnOf(planMoveOffline(asking("live"), "source"))).toEqual([
      expect.stringContaining("by snapshot"),
    ]);
    expect(choose?.warnOf(planBy("live"))).toEqual([]);
  });
});
