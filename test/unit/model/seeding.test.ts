/** When the donor's files are merged in one pass, and when an offline server compacts them. */
import { CannotMergeError, LogChanges } from "../../../core/zookeeper/protocol/files/log-changes";
import { startOfflineScript } from "../../../core/zookeeper/steps/seed/offline-start";
import { copyCluster } from "./cluster";
import { listViolationsAfterFinish } from "./invariants";
import { ModelHost } from "./model-host";
import { prepareCluster, runUpWithClients, SCENARIOS } from "./scenarios";

afterEach(() => jest.restoreAllMocks());

test.each([
  ["migration (live)", "short", false],
  ["migration (live)", "too long", true],
  ["rollback (live)", "short", false],
  ["rollback (live)", "too long", true],
  ["migration (snapshot)", "short", true],
  ["migration (snapshot)", "too long", true],
  ["rollback (snapshot)", "short", false],
])("%s, with logs that are %s, starts an offline server: %s", async (title, logs, compacts) => {
  const scenario = SCENARIOS.find((candidate) => candidate.title === title)!;
  const before = await prepareCluster(scenario);
  const cluster = copyCluster(before);
  const exec = jest.spyOn(ModelHost.prototype, "exec");
  if (logs === "too long") {
    jest.spyOn(LogChanges.prototype, "add").mockImplementation(() => {
      throw new CannotMergeError("too long");
    });
  }

  const failure = await runUpWithClients(cluster, scenario, { active: scenario.to });

  expect(failure ?? listViolationsAfterFinish(cluster, { ...scenario, active: scenario.to }, before)).toEqual(
    [],
  );
  expect(exec.mock.calls.some(([script]) => script === startOfflineScript)).toBe(compacts);
});
