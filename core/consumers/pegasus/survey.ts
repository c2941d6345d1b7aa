/**
 * What `observe.ts` knows about a Pegasus cluster before it asks the leading meta server ("meta"), and the helpers that
 * its later parts, `observe-cluster.ts` and `observe-replica-list.ts`, share.
 */
import type { RuntimeContext } from "../../zookeeper/steps/definition/runtime";
import type { PegasusArgs } from "./args";
import type { MetaFacts, PegasusFacts } from "./facts";
import type { JournalFacts } from "./history";
import { computeLeaseWindow, observeLeases, readLeaseSettings, type LeaseWindow } from "./leases";
import type { ReplicaServer } from "./read/nodes";
import type { ShellLocation } from "./shell-location";

export interface Survey {
  readonly runtime: RuntimeContext;
  readonly consumer: PegasusArgs;
  readonly journal: JournalFacts;
  readonly metas: readonly MetaFacts[];
  readonly shell: ShellLocation;
}

type SurveyedFacts = Pick<PegasusFacts, "metas" | "shell" | "stoppingMoveId" | "unfencedMove" | "record">;

/** Selects the values that become facts unchanged. */
export function toSurveyedFacts({ metas, shell, journal }: Survey): SurveyedFacts {
  const { stoppingMoveId, unfencedMove, record } = journal;
  return { metas, shell, stoppingMoveId, unfencedMove, record };
}

/** A meta whose config.ini was read. */
export type ConfiguredMeta = MetaFacts & { readonly config: Buffer };

export function hasConfig(meta: MetaFacts): meta is ConfiguredMeta {
  return meta.config !== undefined;
}

/** Asks the replica servers, from a meta's host, how long they keep serving without a meta. */
export async function observeLeaseWindow(
  survey: Survey,
  nodes: readonly ReplicaServer[],
): Promise<LeaseWindow> {
  const { runtime, metas } = survey;
  const meta = metas.find(hasConfig);
  if (!meta) return readLeaseWindowFromConfig(survey);
  const configuredLease = readLeaseSettings(meta.config);
  const leases = await observeLeases(runtime.host(meta.name), nodes, configuredLease);
  return computeLeaseWindow(leases, metas.length);
}

/** If the replica servers cannot be asked, a meta's config.ini is used, because both usually have the same settings. */
export function readLeaseWindowFromConfig({ metas }: Survey): LeaseWindow {
  const configuredLease = readLeaseSettings(metas.find(hasConfig)?.config);
  return computeLeaseWindow([configuredLease], metas.length);
}
