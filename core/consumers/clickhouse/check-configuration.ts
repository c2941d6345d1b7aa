/**
 * Checks that a ClickHouse server's configuration files can be edited, and that the server can load them afterwards. The
 * edit replaces the *nodes*, the `<node>` entries that name ZooKeeper's servers. `check-uses-source.ts` has the further checks
 * before a migration. Pure.
 */
import { EditError } from "../../editors/errors";
import { defineProblem, type Problem } from "../../engine/errors";
import { formatNodes, writeNodes, type ConfigLocation } from "./config-file";
import { getLoadedConfig, type Configuration } from "./configuration";
import type { Preflight } from "./observe-preflight";

export interface ConfiguredServer {
  readonly name: string;
  readonly configuration: Configuration;
}

/** Checks that each file to edit exists, and that its XML lets the nodes be replaced. */
export function checkFilesEditable({ name, configuration }: ConfiguredServer): Problem[] {
  return configuration.filesToEdit.flatMap(({ path, content, elements }) => {
    if (!content) return [missingFileProblem(`${name}:${path}`)];
    return elements.flatMap((element) => checkNodesWritable(name, content, { path, element }));
  });
}

/** Tries the edit in memory, with an arbitrary node. */
export function checkNodesWritable(host: string, content: Buffer, location: ConfigLocation): Problem[] {
  try {
    writeNodes(content, location, [{ host: "probe", port: 2181 }]);
    return [];
  } catch (error) {
    if (error instanceof EditError) return [{ where: `${host}:${location.path}`, ...error.problem }];
    throw error;
  }
}

/**
 * Checks that the files which are not edited exist and parse, as {@link checkFilesEditable} does for the others. A reload is
 * all-or-nothing, and a server does not start with a broken file.
 */
export function checkOtherFilesLoadable(
  { name, configuration }: ConfiguredServer,
  { filesMergedAtNextReload }: Preflight,
): Problem[] {
  const { files, filesToEdit } = configuration;
  // Only the server can tell which other files it loads.
  if (!getLoadedConfig(configuration)) return [];
  const pathsToEdit = filesToEdit.map(({ path }) => path);
  const otherLoadedFiles = files.filter(({ path }) => !pathsToEdit.includes(path));
  const problems: Problem[] = [];
  for (const { path, content, error } of [...otherLoadedFiles, ...filesMergedAtNextReload]) {
    if (!content) problems.push(missingFileProblem(`${name}:${path}`));
    else if (error) problems.push(brokenFileProblem(`${name}:${path}`, error));
  }
  return problems;
}

/**
 * Explains why a server has no file to edit: it is down, so that its files are unknown, or it uses another ZooKeeper.
 * @param side what the message calls the expected servers: `source`, `target` or `migration`
 */
export function nodesNotFoundProblem({ name, configuration }: ConfiguredServer, side: string): Problem {
  const loaded = getLoadedConfig(configuration);
  if (!loaded) {
    return {
      code: "clickhouse-nodes-not-found",
      where: name,
      message:
        "the file with the ZooKeeper nodes cannot be found. " +
        `ClickHouse does not report its configuration, and there is no server of the ${side} in ` +
        `${configuration.files.map(({ path }) => path).join(", ")}.`,
      fix: "Start ClickHouse, which needs no ZooKeeper to start. Then run the same command again.",
    };
  }
  const usedNodes = formatNodes([...loaded.ensembles.values()].flat());
  return {
    code: "clickhouse-uses-other-ensemble",
    where: name,
    message:
      usedNodes === ""
        ? `ClickHouse uses no ZooKeeper. Every replica must use the ${side}.`
        : `ClickHouse uses ${usedNodes}, which is not a server of the ${side}.`,
    fix: `Take it out of the consumer's hosts, or correct the ${side}'s hosts. ${ADDRESS_ADVICE}`,
  };
}

const ADDRESS_ADVICE = "If it is the same server, set its address to the one that ClickHouse uses.";

const brokenFileProblem = defineProblem("clickhouse-file-broken", (where: string, error: EditError) => ({
  where,
  message:
    `${error.problem.message} ` +
    "While any file of its configuration is broken, ClickHouse takes no new ZooKeeper nodes.",
  fix: "Repair or remove the file.",
}));

const missingFileProblem = defineProblem("clickhouse-file-missing", (where: string) => ({
  where,
  message: "this file of ClickHouse's configuration does not exist.",
  fix: "Put it back. If ClickHouse runs in a container, its configuration needs the same paths on the host.",
}));
