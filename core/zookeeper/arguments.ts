/** The current arguments, as steps see them. A step's params only name things, and these find them. */
import type { ActiveSide } from "../engine/operation";
import type { UserCommand } from "../transports/contract";
import type { EnsembleArgs } from "./args";
import type { Ensemble, HostsByName } from "./ensemble";
import { ensembleOf } from "./ensemble-of";

export interface Arguments {
  /** An ensemble that is installed or removed counts as the target. */
  ensemble(side: ActiveSide): Ensemble;
  /** The arguments of the target. */
  installed(): EnsembleArgs;
  /** The znodes that the strategy `tree` copies. @throws MigrationError if the arguments have another strategy */
  treeRoots(): readonly string[];
  /** All arguments of that consumer. Its driver knows their type. @throws MigrationError if there is none of that name */
  consumer(name: string): { readonly kind: string; readonly name: string };
  /** The user's own checks of that consumer. */
  verifyCommands(consumer: string): readonly UserCommand[];
}

declare module "../transports/contract" {
  interface World extends Arguments {}
}

export const NO_ARGUMENTS: Arguments = {
  ensemble: none,
  installed: none,
  treeRoots: none,
  consumer: none,
  verifyCommands: none,
};

function none(): never {
  throw new Error("a step has asked for an argument that this operation does not have");
}

export function argumentsOfInstall(args: EnsembleArgs): Arguments {
  const target = ensembleOf("target", args);
  return {
    ...NO_ARGUMENTS,
    ensemble: (side) => (side === "target" ? target : none()),
    installed: () => args,
  };
}

/** The same arguments, with ensembles that are reached through these hosts. */
export function argumentsOn(args: Arguments, hosts: () => HostsByName): Arguments {
  const made: Partial<Record<ActiveSide, Ensemble>> = {};
  return { ...args, ensemble: (side) => (made[side] ??= args.ensemble(side).on(hosts())) };
}
