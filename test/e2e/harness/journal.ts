/** Tracks a run in another process, such as Pulumi's provider, by reading the journal. */
import { runsOf } from "../../../core/engine/journal";
import { stepsOf } from "../../../core/engine/step";
import { parseJournals } from "../../../core/journal/remote-journal";
import type { Lab } from "../../lab/lab";
import { until } from "../../lab/wait";
import type { Place } from "../direct/places";

const READ = "cat /var/lib/pulumi-zookeeper/migration-*/journal.jsonl";

/** Waits until the journal shows that a run has reached `point` after the time `since`. */
export function untilAt(lab: Lab, place: Place, since: Date): Promise<void> {
  const observe = async () => {
    const { stdout } = await lab.host("zk-old1").exec(["sh", "-c", READ]);
    const isThere = runsOf(parseJournals([stdout], "migration-*")).some(({ plan, entries }) => {
      const recent = entries.filter(({ at }) => at >= since.toISOString());
      const done = recent.flatMap((entry) => (entry.event === "done" ? [entry.step] : []));
      return stepsOf(plan).some(
        (step) => done.includes(step.id) && place.isAt({ step, state: "done", plan }),
      );
    });
    return isThere ? undefined : "the journal does not say so";
  };
  return until(`the run is ${place.name}`, observe, 300_000);
}
