/**
 * Stops the repointing if a fenced server has run on the ensemble that is left, since only rolling back keeps what it
 * wrote there. This step uses what {@link ensureServerIsDown} found on every server, because the hosts themselves no
 * longer show it.
 */
import { z } from "zod";
import { namesOf } from "../../../arguments/hosts";
import { NeedsDecision } from "../../../engine/advice";
import type { Step } from "../../../engine/step";
import { runsOnce } from "../../../zookeeper/steps/definition/define-step";
import { ensureServerIsDown, downId } from "./ensure-server-is-down";
import { defineClickHouseStep, type Subject } from "./define";

export function checkNoneWasStartedStep(subject: Subject): Step {
  const { name, hosts } = subject.consumer;
  return checkNoneWasStarted.step(subject, {
    id: `${name} stayed down`,
    host: namesOf(hosts)[0],
    params: {},
  });
}

export const checkNoneWasStarted = defineClickHouseStep({
  kind: "ck.checkStopped",
  role: "check",
  params: z.object({}),
  describe: () => ({ action: "none was started since it was fenced" }),
  observe: runsOnce("all were down", "not looked at yet"),
  async apply({ consumer, result }) {
    const started = namesOf(consumer.hosts).flatMap((name) => {
      const { ranOn } = result(ensureServerIsDown, downId(name));
      return ranOn === undefined ? [] : [`${name} (${ranOn})`];
    });
    if (started.length === 0) return;
    throw new NeedsDecision(
      "clickhouse-started-while-fenced",
      `${started.join(", ")} was started after it was fenced, as by its host's boot: found it running on the ` +
        "ensemble that is left, which goes on serving; expected it down. What it wrote there since is not on the side that is " +
        "joined. It is stopped again. Roll back with active: source and pulumi up, which keeps all of it; then move again.",
    );
  },
});
