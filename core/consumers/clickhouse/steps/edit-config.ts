/**
 * The step `ck.edit` writes the destination's servers into the configuration files of one ClickHouse server, or restores those
 * files in a rollback. The editing itself is shared by all consumers (`defineEditStep`). This file adds which files to edit, and
 * when ClickHouse loads them.
 */
import { Refusal } from "../../../engine/errors";
import type { Step } from "../../../engine/step";
import type { ConfigFile } from "../../config-files";
import type { HostContext } from "../../driver";
import { defineEditStep, type LoadTime } from "../../steps/config-file";
import { clickhouseSchema, type ClickHouseArgs } from "../args";
import { checkFilesEditable, nodesNotFoundProblem } from "../check-configuration";
import { toConfigFile } from "../config-file";
import { readConfiguration } from "../configuration";
import type { ClickHouseFacts, ObservedServer } from "../facts";
import { reloadConfig } from "../query";
import { toClickHouseServer } from "../server";
import type { ServerFacts } from "../server-facts";
import { canReloadZooKeeperConfig } from "../version";
import type { Subject } from "./define";

/** What a step's description calls the files if their paths are unknown, as in an offline plan. */
export const UNKNOWN_PATHS_LABEL = "the ZooKeeper configuration";

/** @param options.mayReload false if the plan restarts the server instead of reloading it */
export function editConfigStep(subject: Subject, server: ServerFacts, { mayReload = true } = {}): Step {
  const { name, version } = server;
  const loads = predictLoadTime(version, { mayReload });
  // A server that has loaded the edit may have written to the destination, and restoring its files would not take that back.
  const mayLoadBeforeRestart = loads !== "atStart";
  return editConfig.step(showPathsInDescription(subject, server), {
    id: `edit ${name}`,
    host: name,
    params: { loads },
    pointOfNoReturn: mayLoadBeforeRestart ? true : undefined,
    // A resumed run checks this step again, because a server that was down may report additional files once it is running.
    startsAgain: true,
  });
}

/**
 * Predicts when the server will load a changed file. Since 20.10, ClickHouse watches its files.
 *
 * | server                                | result    | meaning                                       |
 * | ------------------------------------- | --------- | --------------------------------------------- |
 * | older than 20.10                      | `atStart` | only when a later step restarts it            |
 * | newer, and to be reloaded             | `atOnce`  | the step calls `loadNow` right after the edit |
 * | newer but to be restarted, or unknown | `unknown` | it may load the file by itself, at any time   |
 */
function predictLoadTime(
  version: string | undefined,
  { mayReload }: { readonly mayReload: boolean },
): LoadTime {
  if (version === undefined) return "unknown";
  if (!canReloadZooKeeperConfig(version)) return "atStart";
  return mayReload ? "atOnce" : "unknown";
}

/** Passes the observed paths to a step's description, as `descriptionDetail`. Unlike a param, that is not stored in the journal. */
export function showPathsInDescription(subject: Subject, { configuration }: ServerFacts) {
  const paths = configuration?.filesToEdit.map(({ path }) => path) ?? [];
  return { ...subject, descriptionDetail: paths.length > 0 ? paths.join(", ") : undefined };
}

export const editConfig = defineEditStep("ck.edit", {
  schema: clickhouseSchema,
  configFiles: listConfigFiles,
  formatFiles: () => UNKNOWN_PATHS_LABEL,
  async loadNow(context) {
    // A failure does not fail this step, because the step `ck.reconnect` repeats the reload, and reports the error.
    const failure = await reloadConfig(toClickHouseServer(context));
    return failure === undefined;
  },
});

/** Lists the files to edit on one host. During planning, the observed facts have them. A running step has no facts. */
export async function listConfigFiles(
  context: HostContext<ClickHouseArgs, ClickHouseFacts>,
): Promise<ConfigFile[]> {
  const observed = context.facts?.servers.find(({ name }) => name === context.host.name);
  return observed ? listObservedFiles(observed) : readEditableFiles(context);
}

/** Problems are not raised here, because `../check.ts` reports them from the same facts. */
function listObservedFiles(server: ObservedServer): ConfigFile[] {
  if (server.kind === "unreachable") return [];
  return server.configuration.filesToEdit.map(toConfigFile);
}

/** @throws Refusal if no file names the source or the target, or if any file cannot be edited */
async function readEditableFiles(
  context: HostContext<ClickHouseArgs, ClickHouseFacts>,
): Promise<ConfigFile[]> {
  const configuration = await readConfiguration(context);
  const server = { name: context.host.name, configuration };
  // Either ensemble would have been accepted, so the message speaks of "a server of the migration".
  if (configuration.filesToEdit.length === 0) throw new Refusal([nodesNotFoundProblem(server, "migration")]);
  const problems = checkFilesEditable(server);
  if (problems.length > 0) throw new Refusal(problems);
  return configuration.filesToEdit.map(toConfigFile);
}
