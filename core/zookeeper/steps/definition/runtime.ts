/** The current arguments, as steps see them. A step's params only name things, and these find them. */
import type { ActiveSide } from "../../../engine/operation";
import type { Connections, UserCommand } from "../../../host/contract";
import type { EnsembleArgs } from "../../config/args";
import type { Ensemble } from "../../server/ensemble";
import type { ConsumerHost } from "../../observation/client-processes";

export interface Arguments {
  /** An ensemble that is installed or removed counts as the target. */
  ensemble(side: ActiveSide): Ensemble;
  /** The arguments of the target. */
  installed(): EnsembleArgs;
  /** The znodes that the strategy `tree` copies. @throws MigrationError if the arguments have another strategy */
  treeRoots(): readonly string[];
  /** All arguments of that consumer. Its driver knows their type. @throws MigrationError if there is none of that name */
  consumer(name: string): { readonly kind: string; readonly name: string };
  /** Every host of every consumer. */
  consumerHosts(): readonly ConsumerHost[];
  /** The user's own checks of that consumer. */
  verifyCommands(consumer: string): readonly UserCommand[];
}

/** What one operation works with: its opened hosts, and the current arguments with ensembles that can be asked. */
export interface RuntimeContext extends Connections, Arguments {}
