/** The two sides of a migration, and which is left and which is joined. */
import { valid } from "semver";
import { z } from "zod";
import type { Run } from "../engine/journal";
import type { ActiveSide } from "../engine/operation";
import type { EnsembleFacts } from "../zookeeper/observe";
import type { Side } from "../zookeeper/side";
import { sideOfExisting, sideOfManaged } from "../zookeeper/side";
import { backUpData } from "../zookeeper/snapshot/back-up-data";
import { stage } from "../zookeeper/snapshot/stage";
import type { EitherEnsemble, MigrationArgs } from "./args";
import { isManaged } from "./args";

/** Of the source. */
export function sideOf(ensemble: EitherEnsemble): Side {
  return isManaged(ensemble) ? sideOfManaged(ensemble, "source") : sideOfExisting(ensemble);
}

export function sidesOf(desired: MigrationArgs, to: ActiveSide): { from: Side; to: Side } {
  const source = sideOf(desired.source);
  const target = sideOfManaged(desired.target);
  return to === "target" ? { from: source, to: target } : { from: target, to: source };
}

/** Names of the servers that do not serve, whether their hosts can be reached or not. */
export function silentIn(...ensembles: readonly EnsembleFacts[]): ReadonlySet<string> {
  const all = ensembles.flatMap(({ servers }) => servers);
  return new Set(all.filter(({ seen }) => seen?.answer.kind !== "serving").map(({ server }) => server.name));
}

/** The existing ensemble with the version and the limits that its running servers really have. */
export function withFlags(ensemble: EitherEnsemble, facts: EnsembleFacts): Side {
  if (isManaged(ensemble)) return sideOfManaged(ensemble, "source");
  const seen = facts.servers.flatMap((one) => (one.seen?.pid === undefined ? [] : [one.seen]));
  if (seen.length === 0) return sideOfExisting(ensemble);
  return sideOfExisting(ensemble, {
    servers: facts.servers.map(({ server }) => server),
    version: facts.version,
    juteMaxBuffer: Math.min(...seen.map((one) => one.juteMaxBuffer)),
    extendedTypes: seen.every((one) => one.extendedTypes),
  });
}

/** Drops all other fields. They come from a journal, and would replace the commands and folders of the arguments. */
const limitsSchema = z.object({
  version: z
    .string()
    .refine((version) => valid(version) !== null)
    .optional(),
  juteMaxBuffer: z.number(),
  extendedTypes: z.boolean(),
});

/**
 * A stopped server shows neither its version, its flags nor whether it votes. Then we use those from when the move
 * forward was planned.
 */
export function withLimitsThen(source: Side, facts: EnsembleFacts, forward: Run | undefined): Side {
  const runs = facts.servers.some(({ seen }) => seen?.pid !== undefined);
  const limits = limitsSchema.safeParse(forward && stage.argsIn(forward.plan)?.originLimits).data;
  // A server that runs without a quorum does not say its version.
  const version = source.version ?? limits?.version;
  return withObserversThen(runs ? { ...source, version } : { ...source, ...limits, version }, forward);
}

/** Marks the servers that were observers when the move forward was planned. */
export function withObserversThen(source: Side, forward: Run | undefined): Side {
  const then = (forward && backUpData.argsIn(forward.plan)?.left.servers) ?? [];
  const servers = source.servers.map((server) =>
    then.some(({ name, observer }) => observer && name === server.name)
      ? { ...server, observer: true as const }
      : server,
  );
  return { ...source, servers };
}
