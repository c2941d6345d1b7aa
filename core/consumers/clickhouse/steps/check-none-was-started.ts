/**
 * Stops the repointing if a fenced server has run on the ensemble that is left, since only rolling back keeps what it
 * wrote there. This step uses what {@link ensureServerIsDown} found on every server, because the hosts themselves no
 * longer show it.
 */
import { NeedsDecision } from "../../../engine/advice";
import type { Step } from "../../../engine/step";
import { defineStep, runsOnce } from "../../../zookeeper/define-step";
import type { ClickHouseArgs } from "../args";
import type { ReplicaServerFacts } from "../observe";
import { ensureServerIsDown, downId } from "./ensure-server-is-down";

interface Args {
  readonly servers: readonly string[];
}

export function checkNoneWasStartedStep(
  desired: ClickHouseArgs,
  servers: readonly ReplicaServerFacts[],
): Step {
  return checkNoneWasStarted.step({
    id: `${desired.name} stayed down`,
    host: servers[0]?.name ?? "ops",
    args: { servers: servers.map(({ name }) => name) },
    says: "none was started since it was fenced",
  });
}

export const checkNoneWasStarted = defineStep<Args>({
  kind: "ck.stayedDown",
  observe: runsOnce("all were down", "not looked at yet"),
  async apply({ args, result }) {
    const started = args.servers.flatMap((name) => {
      const { ranOn } = result(ensureServerIsDown, downId(name));
      return ranOn === undefined ? [] : [`${name} (${ranOn})`];
    });
    if (started.length === 0) return;
    throw new NeedsDecision(
      `${started.join(", ")} was started after it was fenced, as by its host's boot: found it running on the ` +
        "ensemble that is left, which goes on serving; expected it down. What it wrote there since is not on the side that is " +
        "joined. It is stopped again. Roll back with active: source and pulumi up, which keeps all of it; then move again.",
    );
  },
});
