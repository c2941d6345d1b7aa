/** What each strategy allows, and what `auto` chooses. */
import { StepFailed } from "../../../core/engine/execute";
import { likeBefore } from "../../../core/run/migration/strategies/choose-strategy";
import { TakenBack } from "../../../core/run/migration/guard";
import { migrationSchema } from "../../../core/run/migration/schema";
import { sketchMove } from "../../../core/run/migration/plan/sketch";
import { strategyOf, targetStartsWithData } from "../../../core/run/migration/strategies/kinds";
import { followOrigin } from "../../../core/zookeeper/live/follow-step";
import { runWith, step } from "../engine/scene";
import { ensembleInput, existing } from "../zookeeper/samples";

const asking = (strategy: unknown, more = {}) =>
  migrationSchema.parse({ source: existing, target: ensembleInput(), strategy, ...more });
const planBy = (strategy: string) => sketchMove(asking(strategy), "target");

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
])("with %s, a move by %s goes back by %s", (asked, there, back) => {
  expect(likeBefore(asking(asked), runWith({ plan: planBy(there) })).strategy).toBe(back);
});

test("auto tries again by snapshot only if following has failed before the fence", () => {
  const retry = ({ asked = "auto", planned = "live", kind = followOrigin.kind, hadFenced = false }) => {
    const cause = new StepFailed(step("one", { kind }), "failed");
    const error = new TakenBack({ cause, leftOvers: [], fenced: [], hadFenced });
    return strategyOf(asking(asked)).choose?.afterFailure(planBy(planned), error)?.strategy;
  };
  expect(retry({})).toBe("snapshot");
  for (const other of [{ asked: "live" }, { planned: "snapshot" }, { kind: "zk.stop" }, { hadFenced: true }])
    expect(retry(other)).toBeUndefined();
});
