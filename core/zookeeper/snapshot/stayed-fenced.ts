/**
 * Makes sure that the ensemble that we moved away from does not serve. Somebody may have started it by hand, or it
 * started when its hosts booted. Consumers that still point to it would write data there that the copy does not have.
 */
import { showZxid } from "../files/file-name";
import { NeedsDecision } from "../../engine/advice";
import type { ActiveSide } from "../../engine/operation";
import type { Step } from "../../engine/step";
import { defineStep } from "../define-step";
import { highestZxid } from "../ask";
import { disableByHand } from "../disable";
import { askEverywhere } from "../service/stopped";
import { endpointsOf, formatServers, type Ensemble, type Side } from "../side";
import { formatSupervisors } from "../supervisor";

interface Args extends Ensemble {
  /** The side that we move to. Absent in journals of earlier releases, like the rest. */
  readonly to?: ActiveSide;
  /** For the advice: how to stop and disable a server that was started since. */
  readonly stop?: string;
  readonly dataLogDir?: string;
}

/**
 * @param to the side that we move to
 * @param until the step after which no consumer points to `left` any more
 */
export function stayedFencedStep(left: Side, to: ActiveSide, until: string | undefined): Step {
  const { servers, clientPort, stop, dataLogDir } = left;
  return stayedFenced.step({
    host: servers[0]?.name ?? "ops",
    args: { servers, clientPort, to, stop, dataLogDir },
    says: `the ${to === "target" ? "old" : "new"} ensemble does not serve`,
    holdsUntil: until,
  });
}

export const stayedFenced = defineStep<Args>({
  kind: "zk.stayedFenced",
  id: "what is left stayed fenced",
  async observe({ world, args }) {
    // A host that we cannot reach, or that does not reach its own server, may still serve others.
    const [own, ...replies] = await Promise.all([
      highestZxid(world, args),
      ...endpointsOf(world, args).map((server) => askEverywhere(world, server)),
    ]);
    const zxid = own ?? replies.flat().find((reply) => reply.zxid !== undefined)?.zxid;
    const found = zxid === undefined ? "does not serve" : `serves, at zxid ${showZxid(zxid)}`;
    return { done: zxid === undefined, found };
  },
  async apply({ world, args }) {
    const supervisors = await formatSupervisors(world, args);
    const undo =
      "If no consumer was repointed yet and nobody has used the target, set active: source and run pulumi up instead: " +
      "the source then goes on with all of it.";
    throw new NeedsDecision(
      `${formatServers(args)}: found the ensemble serving, expected it stopped since the fence: somebody has enabled its ` +
        `servers again. ${supervisors}${stopAgainByHand(args)} What clients have written there since is not on the ` +
        `${args.to ?? "other side"}. It stays in the files on those hosts.${args.to === "target" ? ` ${undo}` : ""}`,
    );
  },
});

/** What to do about an ensemble that was left, and serves again. */
export function stopAgainByHand({ stop, dataLogDir }: Pick<Args, "stop" | "dataLogDir">): string {
  const how = stop && dataLogDir ? `: ${disableByHand(dataLogDir)}; ${stop}` : "";
  return `Stop it again, on each of its hosts${how}; then run the same command again.`;
}
