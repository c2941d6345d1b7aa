/**
 * The params that several Pegasus steps share, each with the function that fills them in during planning. A plan stores
 * them in the journal. A "meta" is one of Pegasus's meta servers.
 */
import { z } from "zod";
import { nameParam } from "../../../zookeeper/steps/definition/define-step";
import type { PegasusMove } from "../facts";
import { recordSchema } from "../record";
import { AUTO_RESTART_TIMEOUT_SECONDS } from "../restart-command";

/**
 * The observed endpoints of the metas. Ports are stored in the params because they come from each host's config.ini,
 * which may be unreachable when a step runs. The ports are only probed, and never used to kill a process.
 */
export const clusterParams = z.object({
  /** `name` is the meta's host, and `names` has every `host:port` by which Pegasus may refer to the meta. */
  metas: z
    .array(z.object({ name: nameParam, port: z.int(), names: z.array(z.string()).readonly() }))
    .readonly(),
  /** The host on which Pegasus's shell is tried first. */
  shellOn: nameParam.optional(),
});

export function toClusterParams({ facts: { shell } }: PegasusMove): z.output<typeof clusterParams> {
  return { metas: shell.metas, shellOn: shell.on };
}

/** Adds the record of the cluster's state from before its metas stopped. */
export const recordedParams = clusterParams.extend({ record: recordSchema.optional() });

export function toParamsWithClusterRecord(pegasus: PegasusMove): z.output<typeof recordedParams> {
  return { ...toClusterParams(pegasus), record: pegasus.facts.record };
}

/** The params of the step that makes Pegasus rebuild its metadata. */
export const recoveryParams = recordedParams.extend({
  /** The id of the move that stopped the metas. */
  since: nameParam.optional(),
});

/** The params of a step that stops one meta, or checks that it is stopped. */
export const metaParams = clusterParams.extend({
  /**
   * Whether the meta *auto-restarts*: its host starts the meta again if the program that runs the migration falls silent
   * (`../meta-service.ts`).
   */
  comesBack: z.boolean().optional(),
});
type MetaParams = z.output<typeof metaParams>;

export function toMetaParams(
  pegasus: PegasusMove,
  { autoRestarts }: { readonly autoRestarts: boolean },
): MetaParams {
  return { ...toClusterParams(pegasus), comesBack: autoRestarts };
}

/** Returns the text that a step's description ends with if the meta auto-restarts, and otherwise an empty string. */
export function formatAutoRestartNote({ comesBack }: MetaParams): string {
  if (!comesBack) return "";
  return `; its host starts it again if this program is silent for ${AUTO_RESTART_TIMEOUT_SECONDS} s`;
}
