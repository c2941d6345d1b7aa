/** What `removeData` refuses, on fake hosts. */
import { fake, buildMigrationArgs, buildHistoryAfterMove } from "./fake-migration";
import { readHistory } from "../../../core/migration/state/history";
import { planMoveOffline } from "../../../core/migration/plan/offline";
import { checkRemovedData } from "../../../core/migration/operations/removed-data";
import { buildFakeRun } from "../engine/fake-execution";

test("writes on a target since its rollback are not deleted", async () => {
  const args = buildMigrationArgs();
  const rollback = buildFakeRun({ id: "run-2", plan: planMoveOffline(args, "source"), outcome: "done" });
  const rolledBack = readHistory([...buildHistoryAfterMove(args).runs, rollback]);
  const check = (...histories: (typeof rolledBack)[]) =>
    checkRemovedData(fake.runtime.ensemble("target"), histories);
  expect(await check(rolledBack)).toEqual([]);

  fake.writtenSince = ["create /late"];

  expect(await check(rolledBack)).toMatchObject([{ found: expect.stringContaining("create /late") }]);
  expect(await check()).toEqual([]);
});
