/** A check in the background begins early, but keeps its place among the problems and errors. */
import { setImmediate } from "node:timers/promises";
import { inBackground, runChecks, type Check } from "../../../core/migration/preflight/run-checks";

/** The input of these checks is the log of their beginnings and ends. */
function fakeCheck(name: string, { fails = false, ticks = 1 } = {}): Check<string[]> {
  return async (log) => {
    log.push(`${name} begins`);
    for (let tick = 0; tick < ticks; tick++) await setImmediate();
    log.push(`${name} ends`);
    if (fails) throw new Error(name);
    return [{ code: "fake-failure", where: name, message: "a fake problem.", fix: "None." }];
  };
}

test("only the check in the background overlaps the others", async () => {
  const log: string[] = [];
  const problems = await runChecks([fakeCheck("a"), fakeCheck("b"), inBackground(fakeCheck("c"))], log);
  expect(problems.map(({ where }) => where)).toEqual(["a", "b", "c"]);
  expect(log).toEqual(["c begins", "a begins", "c ends", "a ends", "b begins", "b ends"]);
});

test.each([1, 3])(
  "an earlier check's error wins over one that takes %d ticks, and nothing is left running",
  async (ticks) => {
    const log: string[] = [];
    const checks = [
      fakeCheck("a", { fails: true, ticks: 2 }),
      inBackground(fakeCheck("b", { fails: true, ticks })),
    ];
    await expect(runChecks(checks, log)).rejects.toThrow(new Error("a"));
    expect(log).toContain("b ends");
  },
);
