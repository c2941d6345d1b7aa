/** Edits every file that holds ZooKeeper nodes of the migration, and restores them. */
import { Refusal } from "../../../engine/errors";
import type { Step } from "../../../engine/step";
import type { ConfigFile } from "../../config-files";
import type { HostContext } from "../../driver";
import { defineEditStep } from "../../steps/config-file";
import { clickhouseSchema, type ClickHouseArgs } from "../args";
import { checkFilesEditable, nodesNotFoundProblem } from "../check-configuration";
import { toConfigFile } from "../config-file";
import { readConfiguration } from "../configuration";
import type { ClickHouseFacts, ReplicaServerFacts } from "../observe";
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
  const watchesFiles = version === undefined || canReloadZooKeeperConfig(version);
  const whenWatched = version !== undefined && mayReload ? "atOnce" : "unknown";
  const loads = watchesFiles ? whenWatched : "atStart";
  return editConfig.step(addDisplayedConfigPaths(subject, server), {
    id: `edit ${name}`,
    host: name,
    params: { loads },
    pointOfNoReturn: loads === "atStart" ? undefined : true,
    // Repeat this step on resume, because a server that was down may report additional files once it is running.
    startsAgain: true,
  });
}

export const editConfig = defineEditStep("ck.edit", {
  schema: clickhouseSchema,
  configFiles: listConfigFiles,
  formatFiles,
  // A failure is ignored here, because the reconnect step repeats the reload and reports the error.
  loadNow: async (context) => (await reloadConfig(toClickHouseServer(context))) === undefined,
});

/**
 * @throws Refusal if called from a step and no file is found or any file is uneditable; nothing is edited in that case
 */
export async function listConfigFiles(
  context: HostContext<ClickHouseArgs, ClickHouseFacts>,
): Promise<ConfigFile[]> {
  const { name } = context.host;
  const observed = context.facts?.servers.find((server) => server.name === name);
  if (observed) return observed.configuration?.edited.map(toConfigFile) ?? [];
  const configured = { name, configuration: await readConfiguration(context) };
  const { edited } = configured.configuration;
  const problems =
    edited.length === 0 ? [nodesNotFoundProblem(configured, "migration")] : checkFilesEditable(configured);
  if (problems.length > 0) throw new Refusal(problems);
  return edited.map(toConfigFile);
}

export function addDisplayedConfigPaths(subject: Subject, { configuration }: ReplicaServerFacts) {
  return { ...subject, shown: configuration?.edited.map(({ path }) => path).join(", ") || undefined };
}

export function formatFiles(): string {
  return "the ZooKeeper configuration";
}
