/** Builds a migration's two ensembles for planning, from the arguments and from what their servers report. */
import { getKnownValue } from "../../engine/fact";
import type { Run } from "../../engine/journal";
import type { ActiveSide } from "../../engine/operation";
import type { Ensemble, EnsemblePair } from "../../zookeeper/server/ensemble";
import { listObserverNames } from "../../zookeeper/server/ensemble";
import { getOppositeSide } from "../../engine/advice";
import type { EnsembleFacts } from "../../zookeeper/observation/observe";
import { isEnabled, readInteger } from "../../zookeeper/config/setting-values";
import { readEarlierMove } from "./earlier-move";
import { toStepArguments, type MigrationArgs } from "./args";
import { mergeSettings } from "../../zookeeper/config/settings";

/** Returns the `from` and `to` ensembles of a move, for planning only: they are not connected to hosts. */
export function getMoveEnsembles(args: MigrationArgs, to: ActiveSide): EnsemblePair {
  const { ensemble } = toStepArguments(args);
  return { from: ensemble(getOppositeSide(to)), to: ensemble(to) };
}

/** Returns the names of the servers that are not serving, including unreachable servers. */
export function findNonServingServerNames(...ensembles: readonly EnsembleFacts[]): ReadonlySet<string> {
  const all = ensembles.flatMap(({ servers }) => servers);
  return new Set(all.filter(({ seen }) => seen?.answer.kind !== "serving").map(({ server }) => server.name));
}

/** Updates an existing ensemble with the version, limits and observers that its running servers report. */
export function applyObservedTraits(ensemble: Ensemble, facts: EnsembleFacts): Ensemble {
  const configs = facts.servers.flatMap(({ seen }) => getKnownValue(seen?.config) ?? []);
  if (ensemble.managed || configs.length === 0) return ensemble;
  return ensemble.withTraits({
    observers: listObserverNames({ servers: facts.servers.map(({ server }) => server) }),
    version: facts.version,
    juteMaxBuffer: Math.min(
      ...configs.map((config) => readInteger(mergeSettings(config), "-Djute.maxbuffer")),
    ),
    extendedTypes: configs.every(({ entries }) => isEnabled(entries, "extendedTypesEnabled")),
  });
}

/**
 * A stopped server reports no version, flags or voting role, so this fills them in from the migration's recorded plan.
 */
export function applyRecordedTraits(
  source: Ensemble,
  facts: EnsembleFacts,
  migration: Run | undefined,
): Ensemble {
  const isRunning = facts.servers.some(({ seen }) => seen?.config.state === "known");
  const { traits, observers } = readEarlierMove(migration) ?? {};
  // Fall back to the recorded version even if servers run, because a server without a quorum does not report its
  // version.
  return source.withTraits({
    ...(isRunning ? {} : traits),
    version: source.version ?? traits?.version,
    observers,
  });
}
