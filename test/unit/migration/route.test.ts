/** Which route each operation takes, and what `auto` chooses. */
import { HostUnreachable, Refusal } from "../../../core/engine/errors";
import { StepFailed } from "../../../core/engine/execute";
import { moveUndone, RollbackRefused } from "../../../core/migration/operations/guard";
import { planMoveOffline } from "../../../core/migration/plan/offline";
import { followOrigin } from "../../../core/zookeeper/steps/cutover/follow-step";
import { runWith, step } from "../engine/scene";
import { ensembleInput, existing } from "../zookeeper/samples";
import { targetStartsWithData } from "../../../core/migration/state/args";
import { readHistory } from "../../../core/migration/state/history";
import { onlyFollowingFailed } from "../../../core/migration/operations/fallback";
import {
  askedRoute,
  checkRollbackRoute,
  checkRouteAfterMove,
  chooseRoute,
  mayFallBack,
  rollbackRoute,
  routeAfterMove,
} from "../../../core/migration/state/route";
import { parseMigration } from "../inputs";

const asking = (strategy: unknown, more = {}) =>
  parseMigration({ source: existing, target: ensembleInput(), strategy, ...more });
const forward = (strategy: unknown, more = {}) => askedRoute(asking(strategy, more), "target");
const after = (strategy: unknown, more = {}) =>
  readHistory([runWith({ plan: planMoveOffline(asking(strategy, more), "target"), outcome: "done" })]);
const tree = (...roots: string[]) => ({ kind: "tree", roots });
const NONE = { kind: "none" };
const SHARED = { fence: "consumersOnly" };

test("live needs a stopped source, and auto knows that", () => {
  const fence = "consumersOnly";
  expect(() => asking("live", { fence })).toThrow("snapshot where the fence is consumersOnly");
  expect(forward("auto", { fence }).strategy).toBe("snapshot");
  expect(forward("auto").strategy).toBe("live");
});

test("only the target of an explicitly live move stays stopped until it has the data", () => {
  const written = [undefined, null, "auto", "live", "snapshot", "lve", { kind: "none" }];
  expect(written.filter(targetStartsWithData)).toEqual(["live"]);
});

test.each([
  ["auto", "live", "live"],
  ["auto", "snapshot", "snapshot"],
  ["snapshot", "live", "snapshot"],
])("with %s, a move by %s rolls back by %s", (asked, there, back) => {
  expect(rollbackRoute(asking(asked), forward(there)).strategy).toBe(back);
});

test.each([
  [undefined, [], "live"],
  [undefined, ["no firewall"], "snapshot"],
  ["snapshot", [], "snapshot"],
  ["live", ["no firewall"], "live"],
])("auto, reviewed as %s and with the problems %j, chooses %s", async (reviewed, found, strategy) => {
  const problems = found.map((reason) => ({
    code: "no-firewall" as const,
    where: "zk-old2",
    found: reason,
    expected: "",
    fix: "",
  }));
  expect((await chooseRoute({ ...asking("auto"), reviewed }, async () => problems)).route).toMatchObject({
    strategy,
  });
});

test.each([
  ["live", {}],
  ["snapshot", {}],
  ["snapshot", SHARED],
  [tree("/a", "/b"), {}],
  [NONE, {}],
])("the plan keeps the route of %j %j", (strategy, more) => {
  for (const to of ["target", "source"] as const) {
    expect(planMoveOffline(asking(strategy, more), to).route).toEqual(askedRoute(asking(strategy, more), to));
  }
});

test("a repointing respects the recorded move, even if the arguments have changed", () => {
  expect(routeAfterMove(asking("snapshot"), after("live"), "target").strategy).toBe("live");
  expect(routeAfterMove(asking("auto"), after("auto", SHARED), "target").fromKeepsServing).toBe(true);
});

test("a repointing with auto stays as it was reviewed, although the move went by snapshot", () => {
  const reviewed = routeAfterMove(asking("auto"), readHistory([]), "target");
  expect(routeAfterMove(asking("auto"), after("snapshot"), "target")).toEqual(reviewed);
});

test.each([
  [tree("/a", "/b"), tree("/b", "/a"), 0, 0],
  [tree("/a"), NONE, 0, 0],
  [tree("/a"), tree("/a", "/b"), 1, 1],
  [tree("/a"), "auto", 1, 1],
  [NONE, "snapshot", 1, 1],
  [NONE, tree("/a"), 1, 0],
])("after %j, %j is refused %i times for a repointing, %i for a rollback", (...row) => {
  const [then, now, ...refused] = row;
  const history = after(then);
  expect([
    checkRouteAfterMove(routeAfterMove(asking(now), history, "target"), history).length,
    checkRollbackRoute(rollbackRoute(asking(now), forward(then)), forward(then)).length,
  ]).toEqual(refused);
});

describe("auto after a failure", () => {
  const impossible = new Refusal([
    { code: "fake-failure", where: "zk-old2", found: "no firewall", expected: "one", fix: "" },
  ]);
  const lost = new HostUnreachable("zk-new2", {
    code: "ssh-connection-lost",
    reason: "connection lost",
    fix: "",
  });
  const retry = ({
    asked = "auto",
    planned = "live",
    kind = followOrigin.kind,
    hadFenced = false,
    reason = impossible,
    ending = (undone: Parameters<typeof moveUndone>[0]): Error => new RollbackRefused(undone),
  }) => {
    const cause = new StepFailed(step("one", { kind }), reason);
    const error = ending({ cause, leftOvers: [], fenced: [], hadFenced });
    const route = askedRoute(asking(planned), "source");
    return mayFallBack(asking(asked), route) && onlyFollowingFailed(error);
  };

  test.each([lost, impossible])("never turns a live move forward into one by snapshot: %s", (reason) => {
    expect(retry({ ending: moveUndone, kind: "zk.distribute", reason })).toBe(false);
  });

  test("falls back to a snapshot rollback only if replication is refused before the fence", () => {
    expect(retry({})).toBe(true);
    const others = [{ asked: "live" }, { planned: "snapshot" }, { kind: "zk.stop" }, { hadFenced: true }];
    for (const other of [...others, { reason: lost }]) expect(retry(other)).toBe(false);
  });

  test("does not apply to a move forward", () => {
    expect(mayFallBack(asking("auto"), forward("live"))).toBe(false);
  });
});
