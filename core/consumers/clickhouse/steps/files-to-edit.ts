/** Finds the configuration files of one ClickHouse server that name ZooKeeper's servers, and so have to be edited. */
import { Refusal } from "../../../engine/errors";
import type { ConfigFile } from "../../config-files";
import type { HostContext } from "../../driver";
import type { ClickHouseArgs } from "../args";
import { checkFilesEditable, nodesNotFoundProblem } from "../check-configuration";
import { toConfigFile } from "../config-file";
import { readConfiguration } from "../configuration";
import type { ClickHouseFacts, ObservedServer } from "../facts";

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
