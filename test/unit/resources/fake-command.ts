/** A fake of the operator's side of a Pulumi command: the arguments already have their logins, and the CLI has no flags. */
import { createObservationMemory } from "../../../core/engine/observation";
import type { CommandContext } from "../../../providers/lifecycle/command-context";

export function createFakeCommand(): CommandContext {
  return {
    observed: createObservationMemory(),
    addLogins: (properties) => properties,
    pinConnections: (properties) => properties,
    applySettings: async (_kind, stored) => stored,
    readEngineCommand: () => ({ argv: [], env: {} }),
  };
}
