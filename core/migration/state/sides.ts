/** The two ensembles of a migration, for planning: from the arguments, and with what their servers show. */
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

/** They have no hosts. The runtime has those that can be asked. */
export function sidesOf(args: MigrationArgs, to: ActiveSide): FromTo {
  const { ensemble } = argumentsOf(args);
  return { from: ensemble(otherSide(to)), to: ensemble(to) };
}

/** Names of the servers that do not serve, whether their hosts can be reached or not. */
export function silentIn(...ensembles: readonly EnsembleFacts[]): ReadonlySet<string> {
  const all = ensembles.flatMap(({ servers }) => servers);
  return new Set(all.filter(({ seen }) => seen?.answer.kind !== "serving").map(({ server }) => server.name));
}

/** An existing ensemble with the version, the limits and the observers that its running servers really have. */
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
 * A stopped server shows neither its version, its flags nor whether it votes. Then we use those from when the move
 * forward was planned.
 */
export function withTraitsThen(source: Ensemble, facts: EnsembleFacts, forward: Run | undefined): Ensemble {
  const runs = facts.servers.some(({ seen }) => seen?.config.state === "known");
  const { traits, observers } = earlierMove(forward) ?? {};
  // A server that runs without a quorum does not say its version.
  return source.with({ ...(runs ? {} : traits), version: source.version ?? traits?.version, observers });
}
