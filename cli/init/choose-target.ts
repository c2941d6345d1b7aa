/**
 * Decides what `init` writes as the stack's `target`: an ensemble to install, or the one that runs on the new hosts
 * already.
 */
import type { Problem } from "../../core/engine/errors";
import { ensembleSchema } from "../../core/zookeeper/config/args";
import type { TargetArgs } from "../../core/zookeeper/config/target";
import { completeEnsembleArgs } from "../../core/zookeeper/discovery/complete-managed";
import type { DiscoveredExisting } from "../../core/zookeeper/discovery/discovered-values";
import { formatSupervisor } from "../../core/zookeeper/discovery/supervisor";
import { toHostsArgument, type Machine } from "./machines";
import type { Release } from "./release";
import type { RunningTarget } from "./running-target";
import type { Source } from "./source";
import type { TargetChoice } from "./target-choice";
import { chooseTargetSettings } from "./target-settings";

export interface ChosenTarget extends TargetChoice {
  readonly machines: readonly Machine[];
  /** The complete arguments that result from `settings`. */
  readonly args: TargetArgs;
  /** What the operator must do before the preview. */
  readonly problems: readonly Problem[];
  /** Set if the ensemble runs already. */
  readonly running?: RunningTarget;
}

export async function chooseInstalledTarget(
  source: Source,
  machines: readonly Machine[],
  release: Release & { readonly clientPort?: number },
): Promise<ChosenTarget> {
  const choice = await chooseTargetSettings(source, machines, release);
  const settings = { ...release, ...choice.settings };
  const args = completeEnsembleArgs(ensembleSchema.parse({ ...settings, hosts: toHostsArgument(machines) }));
  return { machines, args, settings, notes: choice.notes, problems: choice.problems };
}

export function adoptRunningTarget(running: RunningTarget, machines: readonly Machine[]): ChosenTarget {
  return {
    machines,
    running,
    args: running.args,
    settings: { clientPort: running.args.clientPort },
    notes: [
      "it runs already, so nothing is installed, and its files are never edited",
      describeLayout(running.discovered),
    ],
    problems: [],
  };
}

/** Says where a running ensemble keeps its data, and what supervises its servers. */
export function describeLayout({ dataDir, dataLogDir, supervisors = {} }: DiscoveredExisting): string {
  const parts = [`dataDir ${dataDir}`];
  if (dataLogDir) parts.push(`dataLogDir ${dataLogDir}`);
  const supervisorNames = new Set(Object.values(supervisors).map(formatSupervisor));
  if (supervisorNames.size > 0) parts.push(`run by ${[...supervisorNames].join(", ")}`);
  return parts.join(", ");
}
