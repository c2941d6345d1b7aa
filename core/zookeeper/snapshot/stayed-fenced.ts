/**
 * Makes sure that the ensemble that we moved away from does not serve. Somebody may have started it by hand, or it
 * started when its hosts booted. Consumers that still point to it would write data there that the copy does not have.
 */
import { showZxid } from "../files/file-name";
import { UserError } from "../../engine/errors";
import type { ActiveSide } from "../../engine/operation";
import type { Step } from "../../engine/step";
import { defineStep } from "../../step-kind";
import { highestZxid } from "../ask";
import { askEverywhere } from "../service/stopped";
import { endpointsOf, sayServers, type Ensemble, type Side } from "../side";
import { saySupervisors } from "../supervisor";

interface Args extends Ensemble {
  /** Set on the way to the source: the command that stops a server that was started since. */
  readonly stopAgain?: string;
}

/**
 * @param to the side that we move to. After a move to the target we can still go back, which keeps what was written
 * @param until the step after which no consumer points to `left` any more
 */
export function stayedFencedStep(left: Side, to: ActiveSide, until: string | undefined): Step {
  const { servers, clientPort, stop } = left;
  return stayedFenced.step({
    host: servers[0]?.name ?? "ops",
    args: { servers, clientPort, ...(to === "source" ? { stopAgain: stop } : {}) },
    says: `the ${to === "target" ? "old" : "new"} ensemble does not serve`,
    holdsUntil: until,
  });
}

export const stayedFenced = defineStep<Args>({
  kind: "zk.stayedFenced",
  id: "what is left stayed fenced",
  async look({ world, args }) {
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
    const { stopAgain } = args;
    const supervisors = await saySupervisors(world, args);
    throw new UserError(
      `${sayServers(args)}: found the ensemble serving, expected it stopped since the fence: its ` +
        `servers were given back their myid, by hand or by what writes their configuration. ${supervisors}` +
        "Consumers may have written there what the side that is joined does not have. " +
        (stopAgain === undefined
          ? "Go back with active: source and pulumi up, which keeps all of it; then move again."
          : "The way back had taken its data before that: what was written there since stays in the files on those hosts, and " +
            `is not on the source. Stop it again, on each of them: ${stopAgain}; then run the same command again.`),
    );
  },
});
