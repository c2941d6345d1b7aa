/** Removes the staged files once every server is proven. */
import { ifReachable } from "../../engine/errors";
import type { Step } from "../../engine/step";
import { defineStep } from "../define-step";
import { exists } from "../exists";
import { stagingOf, type MoveFacts } from "./move";

interface Args {
  /** Folder on the host that folded. */
  readonly staging: string;
}

export function cleanStagingStep(facts: MoveFacts): Step {
  return cleanStaging.step({
    host: facts.foldOn.server.name,
    args: { staging: stagingOf(facts) },
    says: "remove what was staged",
  });
}

export const cleanStaging = defineStep<Args>({
  kind: "zk.cleanStaging",
  id: "clean staging",
  async observe({ host, args }) {
    const isThere = await ifReachable(exists(host, args.staging));
    // In a rollback, this host may be gone for good. That does no harm, because everything is proven by now.
    if (isThere === undefined)
      return { done: true, found: "out of reach; the next one that stages there empties it" };
    return { done: !isThere, found: isThere ? "staged files" : "nothing staged" };
  },
  async apply({ host, args }) {
    await host.run(["rm", "-rf", "--", args.staging]);
  },
});
