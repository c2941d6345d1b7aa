/**
 * Lets every method log in as the operator who runs Pulumi. Each method returns the arguments as it received them, so
 * that this operator's login reaches neither the state nor a saved plan, and a password is not saved unencrypted.
 */
import { createConnectionPinner, createLoginCompleter } from "../../core/configuration/portable-connections";
import type { ResourceKind } from "./current-settings";
import {
  extractArguments,
  mapResultProperties,
  stripStackTrace,
  type Lifecycle,
  type Properties,
} from "./lifecycle";

/** Share the result between the resources, so that OpenSSH is not asked again during a write pause. */
export function createSshLookups() {
  return { addLogins: createLoginCompleter(), pinConnections: createConnectionPinner() };
}

export function withCurrentSettings(
  kind: ResourceKind,
  lifecycle: Lifecycle,
  { addLogins, pinConnections } = createSshLookups(),
): Lifecycle {
  // `read` and `delete` get only stored properties, because `refresh` and `destroy` do not run the program.
  const applySettings = async (stored: Properties) => {
    // A preview and `up` do not need the stack's configuration reader, so it is loaded only here.
    const { applyCurrentSettings } = await import("./current-settings");
    try {
      return applyCurrentSettings(kind, stored);
    } catch (error) {
      throw stripStackTrace(error);
    }
  };
  return {
    async check(olds, written) {
      const news = pinConnections(written);
      const { inputs, failures } = await lifecycle.check(addLogins(olds, news), addLogins(news, news));
      return { inputs: restoreArguments(inputs, news), failures };
    },
    diff: async (id, olds, news) => lifecycle.diff(id, addLogins(olds, news), addLogins(news, news)),
    create: async (inputs) =>
      mapResultProperties(lifecycle.create(addLogins(inputs, inputs)), (outs) =>
        restoreArguments(outs, inputs),
      ),
    update: async (id, olds, news) =>
      mapResultProperties(lifecycle.update(id, addLogins(olds, news), addLogins(news, news)), (outs) =>
        restoreArguments(outs, news),
      ),
    async read(id, stored) {
      const { props } = await lifecycle.read(id, await applySettings(stored));
      return { id, props: restoreArguments(props, stored) };
    },
    delete: async (id, stored) => lifecycle.delete(id, await applySettings(stored)),
  };
}

function restoreArguments(properties: Properties, received: Properties): Properties {
  return { ...properties, ...extractArguments(received) };
}
