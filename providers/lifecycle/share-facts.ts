/** Passes what one resource has read from the hosts on to the others of the same command. */
import { observeOnce, type Facts } from "../../core/engine/observation";
import type { Lifecycle } from "./lifecycle";

/**
 * Only `check` and `diff` take part. The methods that change a host begin without facts.
 * @param facts a new map for each command
 */
export function shareFacts(lifecycle: Lifecycle, facts: Facts): Lifecycle {
  return {
    ...lifecycle,
    check: (olds, news) => observeOnce(() => lifecycle.check(olds, news), facts),
    diff: (id, olds, news) => observeOnce(() => lifecycle.diff(id, olds, news), facts),
  };
}
