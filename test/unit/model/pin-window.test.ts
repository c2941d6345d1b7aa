/** The provider delays its exit while servers are pinned, so the session has to tell when they are. */
import { runPulumiUp } from "./operator";
import { prepareCluster, SCENARIOS } from "./scenarios";
import { getProcessState } from "../../../core/migration/session/process-state";
import { readJournal } from "./cluster";

test.each(["migration (live)", "migration (snapshot)"])(
  "in a %s, the pin window opens once, and lasts until the commit",
  async (name) => {
    const scenario = SCENARIOS.find(({ title }) => title === name)!;
    const cluster = await prepareCluster(scenario);
    const changes = [false];
    let wasOpenAtCommit: boolean | undefined;
    const atCrashPoint = () => {
      const { isInPinWindow } = getProcessState().sessions;
      if (isInPinWindow !== changes.at(-1)) changes.push(isInPinWindow);
      if (readJournal(cluster.servers[0]!).includes('"event":"intent","step":"commit"'))
        wasOpenAtCommit ??= isInPinWindow;
    };
    expect(await runPulumiUp(cluster, { ...scenario, active: "target", atCrashPoint })).toBeUndefined();
    expect({ changes, wasOpenAtCommit }).toEqual({ changes: [false, true, false], wasOpenAtCommit: true });
  },
);
