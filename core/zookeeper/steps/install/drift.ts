/** Compares the observed servers of a managed ensemble with its arguments, to tell which of them a change must touch. Pure. */
import { getReleaseDirectory, type EnsembleArgs } from "../../config/args";
import { renderConfigFiles, type ConfigFile } from "../../config/config-files";
import { isEquivalent } from "../../config/file-settings";
import { isDead, type ObservedInstallation, type ServerState } from "./observe";

/**
 * Describes how the servers differ from the arguments, one line for each difference.
 * @param mayBeStopped whether the servers are meant to be stopped, so that a stopped one is no difference
 */
export function describeDrift(
  args: EnsembleArgs,
  observed: ObservedInstallation,
  mayBeStopped = false,
): string[] {
  return observed.servers.flatMap((state) =>
    listDifferences(args, state, mayBeStopped).map((difference) => `${state.name}: ${difference}`),
  );
}

/** Whether any of these servers differs from the arguments, or does not serve. */
export function hasDrift(args: EnsembleArgs, servers: readonly ServerState[]): boolean {
  return describeDrift(args, { servers }).length > 0;
}

/** Whether the server may be serving clients. One that runs but does not answer counts, so that it is restarted with care. */
export function isServing(state: ServerState): boolean {
  return !isDead(state) && state.mode !== "no quorum";
}

/** Whether the server lacks the wanted release or files. */
export function needsChange(args: EnsembleArgs, state: ServerState): boolean {
  // During an upgrade, the host still has the previous release (`replaced`). A server without a quorum does not report
  // its version, so it may still be running that release.
  const mayRunReplaced = state.replaced !== undefined && state.runningVersion === undefined;
  return (
    !state.unpacked ||
    listChangedFiles(args, state).length > 0 ||
    runsOtherVersion(args, state) ||
    mayRunReplaced
  );
}

/**
 * Lists the configuration files to write. Files that merely word the same settings differently, as another release of this package
 * may have done, are no reason for a restart. They are brought up to date once the server has to be changed anyway.
 */
export function listChangedFiles(args: EnsembleArgs, state: ServerState): ConfigFile[] {
  if (listOutdatedFiles(args, state).length === 0) return [];
  return renderConfigFiles(args, state.name, state).filter(
    (file) => state.files.get(file.path) !== file.content,
  );
}

/** Lists the configuration files that are missing on the host, or have other settings. */
function listOutdatedFiles(args: EnsembleArgs, state: ServerState): ConfigFile[] {
  return renderConfigFiles(args, state.name, state).filter(
    (file) => !isEquivalent(state.files.get(file.path), file),
  );
}

function listDifferences(args: EnsembleArgs, state: ServerState, mayBeStopped: boolean): string[] {
  const differences: string[] = [];
  if (state.mode === "down" && !mayBeStopped) differences.push("not running");
  if (state.mode === "no quorum") differences.push("runs without a quorum");
  if (state.mode === "no answer" || state.mode === "hung") differences.push("runs, and does not answer srvr");
  if (!state.unpacked) differences.push(`${getReleaseDirectory(args)} is missing`);
  for (const { path } of listOutdatedFiles(args, state)) differences.push(`${path} was changed`);
  if (runsOtherVersion(args, state)) differences.push(`runs ZooKeeper ${state.runningVersion}`);
  if (state.isUnconfirmed) differences.push("has a change that was not completed");
  return differences;
}

function runsOtherVersion({ version }: EnsembleArgs, { runningVersion = version }: ServerState): boolean {
  return runningVersion !== version;
}
