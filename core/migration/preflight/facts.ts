/** What is found on the hosts before a move. */
import type { ConsumerState } from "../../consumers/driver";
import type { Problem } from "../../engine/errors";
import type { Ensemble } from "../../zookeeper/ensemble";
import type { EnsembleFacts } from "../../zookeeper/observe";
import type { Reachability } from "./reachability";

/** Everything that a move forward is planned from. The review prints it. */
export interface ForwardFacts {
  readonly source: Ensemble;
  readonly target: Ensemble;
  readonly ensemble: EnsembleFacts;
  /** Where the two ensembles are not what the arguments claim: their members, their processes, an unused target. */
  readonly ensembleProblems: readonly Problem[];
  readonly consumers: readonly ConsumerState[];
  /** Addresses of the consumers, with the names of their hosts, and addresses of their writers. */
  readonly clients: ReadonlyMap<string, string | undefined>;
  /** All other clients that are connected, with their number of connections. */
  readonly foreign: ReadonlyMap<string, number>;
  readonly reachability: Reachability;
  /** Consumers that a rollback left fenced. They cannot be healthy, and need not be. */
  readonly fenced: ReadonlySet<string>;
  /** Problems about the user's own commands. */
  readonly commands: readonly Problem[];
}

/** Both sides as they were found before a rollback. */
export interface Ensembles {
  readonly source: EnsembleFacts;
  readonly target: EnsembleFacts;
}
