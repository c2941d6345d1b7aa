/**
 * The step that writes the destination's nodes into a ClickHouse server's configuration files, or restores those files in a
 * rollback. The editing itself is shared by all consumers: see `defineEditStep`.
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
import type { ClickHouseFacts, ReplicaServerFacts } from "../facts";
import { reloadConfig } from "../query";
import { toClickHouseServer } from "../server";
import { canReloadZooKeeperConfig } from "../version";
import type { Subject } from "./define";

export function editConfigStep(
  subject: Subject,
  server: ReplicaServerFacts,
  { mayReload = true } = {},
): Step {
  const { name, version } = server;
  const loads = predictLoadTime(version, { mayReload });
  return editConfig.step(addDisplayedConfigPaths(subject, server), {
    id: `edit ${name}`,
    host: name,
    params: { loads },
    pointOfNoReturn: loads === "atStart" ? undefined : true,
    // Repeat this step on resume, because a server that was down may report additional files once it is running.
    startsAgain: true,
  });
}

/**
 * Predicts when the server will load a changed file. Versions that can reload also watch their files, so even if the
 * plan restarts such a server instead of reloading it (`mayReload` is false), it may load the file at any time.
 */
function predictLoadTime(
  version: string | undefined,
  { mayReload }: { readonly mayReload: boolean },
): LoadTime {
  if (version === undefined) return "unknown";
  if (!canReloadZooKeeperConfig(version)) return "atStart";
  return mayReload ? "atOnce" : "unknown";
}

export const editConfig = defineEditStep("ck.edit", {
  schema: clickhouseSchema,
  configFiles: listConfigFiles,
  formatFiles,
  // A failure is ignored here, because the reconnect step repeats the reload and reports the error.
  loadNow: async (context) => (await reloadConfig(toClickHouseServer(context))) === undefined,
});

/**
 * Lists the files to edit on one host: from the observed facts during planning, and from the host itself when a step runs.
 * @throws Refusal if called from a step and no file is found or any file is uneditable; nothing is edited in that case
 */
export async function listConfigFiles(
  context: HostContext<ClickHouseArgs, ClickHouseFacts>,
): Promise<ConfigFile[]> {
  const { name } = context.host;
  const observed = context.facts?.servers.find((server) => server.name === name);
  if (observed) return observed.configuration?.filesToEdit.map(toConfigFile) ?? [];
  const configured = { name, configuration: await readConfiguration(context) };
  const { filesToEdit } = configured.configuration;
  const problems =
    filesToEdit.length === 0
      ? [nodesNotFoundProblem(configured, "migration")]
      : checkFilesEditable(configured);
  if (problems.length > 0) throw new Refusal(problems);
  return filesToEdit.map(toConfigFile);
}

/** Adds the observed paths to the step's description. They are not stored in its params. */
export function addDisplayedConfigPaths(subject: Subject, { configuration }: ReplicaServerFacts) {
  return {
    ...subject,
    descriptionDetail: configuration?.filesToEdit.map(({ path }) => path).join(", ") || undefined,
  };
}

/** What a description calls the files if their paths are unknown. */
export function formatFiles(): string {
  return "the ZooKeeper configuration";
}
