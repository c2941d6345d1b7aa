/**
 * The preflight checks of a single Pegasus meta server ("meta"): its config.ini must be editable, and the meta must be
 * able to take over the running cluster when it is restarted with that file. `check.ts` calls them. Pure.
 *
 * Two settings can prevent that: another `cluster_root`, and the *recovery flag* `recover_from_replica_server`. The flag
 * makes a meta rebuild its metadata in an empty root. If the root has tables, the meta aborts as soon as it becomes the
 * leader (Pegasus: `server_state::initialize_data_structure`).
 */
import { defineProblem, type Problem } from "../../engine/errors";
import type { PegasusArgs } from "./args";
import { checkConfigEditable, isRecoveryEnabled, readClusterRoot, readZooKeeperSettings } from "./config";
import { wereMetasStoppedEarlier, type MetaFacts, type PegasusMove } from "./facts";
import { restartsOneAtATime } from "./method";

export function checkMetaConfig(consumer: PegasusArgs, meta: MetaFacts): Problem[] {
  const where = `${meta.name}:${consumer.configPath}`;
  if (meta.unreachable !== undefined) {
    return [
      {
        code: "pegasus-host-unreachable",
        where: meta.name,
        message: `there is no SSH connection: ${meta.unreachable}.`,
        fix: "A Pegasus meta server that is left behind would lead on the old ensemble. Fix the host, or take it out of the consumer's metas and out of server_list in Pegasus's config.ini.",
      },
    ];
  }
  if (meta.config === undefined) {
    return [
      {
        code: "pegasus-config-missing",
        where,
        message: "the meta server's config.ini is not at this path.",
        fix: "Set the consumer's configPath to the file that the meta server runs with.",
      },
    ];
  }
  return checkConfigEditable(meta.config, where);
}

/**
 * A meta reads its config.ini only when it starts, so the file may have changes that the running meta has never loaded.
 * Refuses the changes that would break the cluster once the move, or its undo, restarts the meta.
 */
export function checkSafeToRestart(move: PegasusMove, { name, config }: MetaFacts): Problem[] {
  const { consumer, facts } = move;
  // Without a leader that has answered, there is no running cluster to take over.
  if (!config || !facts.cluster) return [];

  const where = `${name}:${consumer.configPath}`;
  if (restartsOneAtATime(move)) {
    const rootProblems = checkRootUnchanged(config, where, facts.cluster.info.zookeeperRoot);
    // With this method, the edit that precedes each restart also switches the recovery flag off.
    const willEditSwitchFlagOff = consumer.method === "recover";
    if (willEditSwitchFlagOff) return rootProblems;
    return [...rootProblems, ...checkRecoveryFlagOff(config, where)];
  }

  // The move stops all metas. If an interrupted move has done so before, that move may have switched the flag on itself, for
  // a recovery. A refusal would then block the run that finishes the recovery, and switches the flag off.
  if (wereMetasStoppedEarlier(facts)) return [];
  return checkRecoveryFlagOff(config, where);
}

/** In a rolling restart, a meta with another root could lead a second, empty cluster beside the running one. */
function checkRootUnchanged(config: Buffer, where: string, loadedRoot: string): Problem[] {
  const root = readClusterRoot(config);
  // Pegasus replaces `%name%` with a command-line argument, so such a root cannot be compared.
  if (root === loadedRoot || root.includes("%")) return [];
  return [unsafeToRestartProblem(where, `cluster_root = ${root}`, loadedRoot)];
}

function checkRecoveryFlagOff(config: Buffer, where: string): Problem[] {
  if (!isRecoveryEnabled(readZooKeeperSettings(config))) return [];
  return [unsafeToRestartProblem(where, "recover_from_replica_server = true", "false")];
}

const unsafeToRestartProblem = defineProblem(
  "pegasus-unsafe-to-restart",
  (where: string, setting: string, safeValue: string) => ({
    where,
    message: `with ${setting}, a restarted meta server could not take over the running cluster.`,
    fix: `Set it to ${safeValue} in that file.`,
  }),
);
