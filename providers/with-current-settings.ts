/** Lets `read` and `delete`, which get only stored properties, log in as the operator who runs them. */
import {
  extractArguments,
  stripStackTrace,
  type Lifecycle,
  type Properties,
} from "../core/resources/lifecycle";
import type { ResourceKind } from "../stacks/current-settings";

export function withCurrentSettings(kind: ResourceKind, lifecycle: Lifecycle): Lifecycle {
  const applySettings = async (stored: Properties) => {
    // A preview and `up` do not need the stack's configuration reader, so it is loaded only here.
    const { applyCurrentSettings } = await import("../stacks/current-settings");
    try {
      return applyCurrentSettings(kind, stored);
    } catch (error) {
      throw stripStackTrace(error);
    }
  };
  return {
    ...lifecycle,
    async read(id, stored) {
      const { props } = await lifecycle.read(id, await applySettings(stored));
      // Return the stored arguments, not the current ones: Pulumi would save a current password unencrypted.
      return { id, props: { ...props, ...extractArguments(stored) } };
    },
    delete: async (id, stored) => lifecycle.delete(id, await applySettings(stored)),
  };
}
