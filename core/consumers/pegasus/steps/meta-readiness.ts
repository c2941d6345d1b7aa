/**
 * Observes whether a Pegasus meta server ("meta") runs with its edited config.ini, and is ready. The steps in
 * `start-meta.ts` and `restart-meta.ts` use this.
 *
 * A meta is started either for service, or for a *recovery*. In a recovery, the flag `recover_from_replica_server` makes
 * the meta wait for the shell command `recover`, on which it rebuilds the metadata.
 *
 * An open port proves nothing, because a meta listens before it has a ZooKeeper session. It answers Pegasus's shell only
 * once it has one (Pegasus: `meta_service::start`). So a query is sent through this meta alone. For service, the answer
 * must name a leader. For a recovery, it must be the error ERR_UNDER_RECOVERY.
 */
import { z } from "zod";
import type { Observation } from "../../../engine/step";
import { nameParam } from "../../../zookeeper/steps/definition/define-step";
import { observeLoadedConfig, type LoadedMetaConfig } from "../loaded-config";
import { formatShellFailure } from "../read/answer";
import { CLUSTER_INFO } from "../read/cluster-info";
import { isAwaitingRecovery } from "../read/recover";
import { namesDestination, toRepointing } from "../repointing";
import { queryShell } from "../shell";
import { getShellLocation, getStepMetaServer, type Context } from "./context";
import { clusterParams } from "./params";

export const startParams = clusterParams.extend({
  /** `leads` in a start for service, even for a backup, and `waits` in a start for a recovery. */
  until: z.enum(["leads", "waits"]),
  /** For a backup, the name of the primary that should start first. */
  behind: nameParam.optional(),
});
export type StartContext = Context<typeof startParams>;

export function isStartForRecovery({ until }: z.output<typeof startParams>): boolean {
  return until === "waits";
}

/**
 * `outdated` means that the meta runs with another configuration than its edited file, for example because a reboot or
 * an operator started it before the edit.
 */
export type ProcessState = "stopped" | "outdated" | "current";

export async function observeProcessState(context: StartContext): Promise<ProcessState> {
  const loaded = await observeMetaConfig(context);
  if (!loaded) return "stopped";
  const mismatch = await findConfigMismatch(loaded, context, { toleratesNewerFile: false });
  return mismatch === undefined ? "current" : "outdated";
}

interface FileTolerance {
  /**
   * Whether config.ini may have changed after the process started. That is accepted for a process that this run has just
   * started, because the user's start command may rewrite the file.
   */
  readonly toleratesNewerFile: boolean;
}

export async function observeReady(
  context: StartContext,
  tolerance: FileTolerance,
): Promise<Observation<never>> {
  const loaded = await observeMetaConfig(context);
  if (!loaded) return { done: false, found: `nothing listens on ${getStepMetaServer(context).args.port}` };
  const mismatch = await findConfigMismatch(loaded, context, tolerance);
  if (mismatch !== undefined) return { done: false, found: mismatch };
  return observeAnswer(context);
}

function observeMetaConfig(context: StartContext): Promise<LoadedMetaConfig | undefined> {
  const { host, args } = getStepMetaServer(context);
  return observeLoadedConfig(host, args.port, toRepointing(context));
}

/** Describes how the meta's loaded configuration differs from the expected configuration; undefined if it matches. */
async function findConfigMismatch(
  { hostsList, recover: loadedFlag }: LoadedMetaConfig,
  context: StartContext,
  { toleratesNewerFile }: FileTolerance,
): Promise<string | undefined> {
  const usesDestination = await namesDestination(hostsList, toRepointing(context), context);
  if (!usesDestination) return `runs with hosts_list ${hostsList}`;

  // The loaded flag can only be read from the file, so it is unknown exactly if the file has changed since the start.
  const hasFileChanged = loadedFlag === undefined;
  if (hasFileChanged) return toleratesNewerFile ? undefined : "was started before its file was last changed";
  const expectedFlag = isStartForRecovery(context.params);
  return loadedFlag === expectedFlag ? undefined : `runs with recover_from_replica_server = ${loadedFlag}`;
}

async function observeAnswer(context: StartContext): Promise<Observation<never>> {
  const { host, runtime, params } = context;
  const isForRecovery = isStartForRecovery(params);
  const answer = await queryShell(runtime, getShellLocation(context), {
    ...CLUSTER_INFO,
    through: host.name,
  });
  if (!answer.ok)
    return {
      done: isForRecovery && isAwaitingRecovery(answer.failure),
      found: formatShellFailure(answer.failure),
    };

  // Accept any declared meta as the leader, because a backup whose host boots meanwhile may lead instead of the primary.
  const leader = answer.value.primaryMetaServer;
  const knowsLeader = leader !== undefined && params.metas.some(({ names }) => names.includes(leader));
  return { done: !isForRecovery && knowsLeader, found: `${leader ?? "nobody"} leads` };
}
