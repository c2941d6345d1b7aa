/** The facts that are observed on the hosts before a move. */
import type { ConsumerState } from "../../consumers/driver";
import type { Problem } from "../../engine/errors";
import type { Ensemble } from "../../zookeeper/server/ensemble";
import type { EnsembleFacts } from "../../zookeeper/observation/observe";
import type { TriedPorts } from "../../zookeeper/steps/install/try-ports";
import type { SettingsComparison } from "./compare-settings";
import type { StoppedTarget } from "../../zookeeper/steps/tree/start-target";
import type { ClassifiedClients } from "./clients";
import type { Run } from "../../engine/journal";

/** Everything that a migration is planned from and that its preview shows. */
export interface MigrationFacts {
  readonly source: Ensemble;
  readonly target: Ensemble;
  readonly ensemble: EnsembleFacts;
  /** Set if a move that copies over the wire has to start the target first. */
  readonly stoppedTarget?: StoppedTarget;
  /** Mismatches between the arguments and the real ensembles, such as undeclared members or a target that is in use. */
  readonly ensembleProblems: readonly Problem[];
  readonly consumers: readonly ConsumerState[];
  readonly clients: ClassifiedClients;
  /** The source's settings, compared with the target's. */
  readonly settings: SettingsComparison;
  readonly ports: TriedPorts;
  /** Whether each side can be closed to clients. Absent unless the whole ensemble is moved. */
  readonly closable?: { readonly source: boolean; readonly target: boolean };
  /** Consumers that a rollback left fenced, and whose health is therefore not checked. */
  readonly fenced: ReadonlySet<string>;
  /** Set if a standby has seeded the target, or is doing so. The move then neither reads nor copies a snapshot. */
  readonly standby?: Run;
  /** Whether the rollback was rehearsed in advance. @default false */
  readonly isRehearsed?: boolean;
  /** Problems about the user's own commands. */
  readonly commands: readonly Problem[];
}

/** Both sides as they were found before a rollback. */
export interface Ensembles {
  readonly source: EnsembleFacts;
  readonly target: EnsembleFacts;
}

/**
 * Caches a query for each observation, because a preview needs the answer twice: to choose the strategy, and to review
 * it.
 */
export function memoizePerObservation<Where, Found>(
  observe: (where: Where, facts: MigrationFacts) => Promise<Found>,
): typeof observe {
  const known = new WeakMap<MigrationFacts["ensemble"], Promise<Found>>();
  return (where, facts) => {
    const found = known.get(facts.ensemble) ?? observe(where, facts);
    known.set(facts.ensemble, found);
    return found;
  };
}
