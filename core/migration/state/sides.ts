/** Builds a migration's two ensembles for planning, from the arguments and from what their servers report. */
import { ifKnown } from "../../engine/fact";
import type { Run } from "../../engine/journal";
import type { ActiveSide } from "../../engine/operation";
import type { Ensemble, FromTo } from "../../zookeeper/server/ensemble";
import { observersIn } from "../../zookeeper/server/ensemble";
import { otherSide } from "../../engine/advice";
import type { EnsembleFacts } from "../../zookeeper/observation/observe";
import { isEnabled, readInteger } from "../../zookeeper/config/setting-values";
import { earlierMove } from "./earlier-move";
import { argumentsOf, type MigrationArgs } from "./args";
import { settingsIn } from "../../zookeeper/config/settings";

/** These ensembles are not connected to hosts. Use the runtime's ensembles to query servers. */
export function sidesOf(args: MigrationArgs, to: ActiveSide): FromTo {
  const { ensemble } = argumentsOf(args);
  return { from: ensemble(otherSide(to)), to: ensemble(to) };
}

/** Returns the names of the servers that are not serving, including unreachable servers. */
export function silentIn(...ensembles: readonly EnsembleFacts[]): ReadonlySet<string> {
  const all = ensembles.flatMap(({ servers }) => servers);
  return new Set(all.filter(({ seen }) => seen?.answer.kind !== "serving").map(({ server }) => server.name));
}

/** Updates an existing ensemble with the version, limits and observers that its running servers report. */
export function withFlags(ensemble: Ensemble, facts: EnsembleFacts): Ensemble {
  const configs = facts.servers.flatMap(({ seen }) => ifKnown(seen?.config) ?? []);
  if (ensemble.managed || configs.length === 0) return ensemble;
  return ensemble.with({
    observers: observersIn({ servers: facts.servers.map(({ server }) => server) }),
    version: facts.version,
    juteMaxBuffer: Math.min(...configs.map((config) => readInteger(settingsIn(config), "-Djute.maxbuffer"))),
    extendedTypes: configs.every(({ entries }) => isEnabled(entries, "extendedTypesEnabled")),
  });
}

/**
 * A stopped server reports no version, flags or voting role, so this fills them in from the migration's recorded plan.
 */
export function withTraitsThen(source: Ensemble, facts: EnsembleFacts, forward: Run | undefined): Ensemble {
  const runs = facts.servers.some(({ seen }) => seen?.config.state === "known");
  const { traits, observers } = earlierMove(forward) ?? {};
  // A server without a quorum does not report its version.
  return source.with({ ...(runs ? {} : traits), version: source.version ?? traits?.version, observers });
}
