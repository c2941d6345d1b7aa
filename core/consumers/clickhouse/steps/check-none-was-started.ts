/**
 * Fails the repointing if a fenced server has run against the abandoned ensemble, because only a rollback preserves
 * what that server wrote. The step relies on the results of {@link ensureServerIsDown}, since the hosts no longer show
 * the evidence.
 */
import { z } from "zod";
import { listHostNames } from "../../../arguments/hosts";
import { DecisionRequiredError } from "../../../engine/advice";
import type { Step } from "../../../engine/step";
import { createAlwaysApplyObserver } from "../../../zookeeper/steps/definition/define-step";
import { ensureServerIsDown, getServerDownStepId } from "./ensure-server-is-down";
import { defineClickHouseStep, type Subject } from "./define";

export function checkNoneWasStartedStep(subject: Subject): Step {
  const { name, hosts } = subject.consumer;
  return checkNoneWasStarted.step(subject, {
    id: `${name} stayed down`,
    host: listHostNames(hosts)[0],
    params: {},
  });
}

export const checkNoneWasStarted = defineClickHouseStep({
  kind: "ck.checkStopped",
  role: "check",
  params: z.object({}),
  describe: () => ({ action: "no server was started since the fence" }),
  observe: createAlwaysApplyObserver("all were down", "not checked yet"),
  async apply({ consumer, result }) {
    const started = listHostNames(consumer.hosts).flatMap((name) => {
      const { ranOn } = result(ensureServerIsDown, getServerDownStepId(name));
      return ranOn === undefined ? [] : [`${name} (${ranOn})`];
    });
    if (started.length === 0) return;
    throw new DecisionRequiredError(
      "clickhouse-started-while-fenced",
      `${started.join(", ")} was started after it was fenced, as by its host's boot: found it running on the ` +
        "abandoned ensemble, which keeps serving; expected it down. Its writes since then are not on the " +
        "destination. It is stopped again. Roll back with active: source and pulumi up, which keeps all of it; then move again.",
    );
  },
});
