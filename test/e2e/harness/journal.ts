/** Tracks a run in another process, such as Pulumi's provider, by reading the journal. */
import { reconstructRuns } from "../../../core/engine/journal";
import { listSteps } from "../../../core/engine/step";
import { parseJournals } from "../../../core/journal/remote-journal";
import type { Lab } from "../../lab/lab";
import { pollUntil } from "../../lab/wait";
import type { RunPoint } from "../direct/run-points";

const READ_JOURNAL_COMMAND = "cat /var/lib/pulumi-zookeeper/migration-*/journal.jsonl";

/** Waits until the journal shows that a run has reached `point` after the time `since`. */
export function waitForRunPoint(lab: Lab, point: RunPoint, since: Date): Promise<void> {
  const checkJournalForRunPoint = async () => {
    const { stdout } = await lab.host("zk-old1").exec(["sh", "-c", READ_JOURNAL_COMMAND]);
    const hasReached = reconstructRuns(parseJournals([stdout], "migration-*")).some(({ plan, entries }) => {
      const recent = entries.filter(({ at }) => at >= since.toISOString());
      const done = recent.flatMap((entry) => (entry.event === "done" ? [entry.step] : []));
      return listSteps(plan).some(
        (step) => done.includes(step.id) && point.isAt({ step, state: "done", plan }),
      );
    });
    return hasReached ? undefined : "the journal does not say so";
  };
  return pollUntil(`the run is ${point.name}`, checkJournalForRunPoint, 300_000);
}
