/** Builds the {@link Arguments} of operations other than a migration, whose arguments come from `state/args.ts`. */
import type { ActiveSide } from "../../../engine/operation";
import type { EnsembleArgs } from "../../config/args";
import type { Ensemble } from "../../server/ensemble";
import { ensembleOf } from "../../server/ensemble-of";
import type { Arguments } from "./runtime";
import type { HostsByName } from "../../../host/contract";

export const NO_ARGUMENTS: Arguments = {
  ensemble: none,
  installed: none,
  treeRoots: none,
  consumer: none,
  consumerHosts: () => [],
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

/** Returns the same arguments with their ensembles connected to the given hosts. */
export function argumentsOn(args: Arguments, hosts: () => HostsByName): Arguments {
  const made: Partial<Record<ActiveSide, Ensemble>> = {};
  return { ...args, ensemble: (side) => (made[side] ??= args.ensemble(side).on(hosts())) };
}
