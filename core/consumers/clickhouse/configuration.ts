/**
 * Reads a ClickHouse server's configuration, which is merged from several files, and finds where it lists ZooKeeper's servers.
 * ClickHouse calls each ZooKeeper server a *node*. A *location* is an XML element with nodes in one file, such as
 * `zookeeper-servers` in metrika.xml.
 *
 * 1. Ask the running server which files it has loaded. A server that is down cannot tell, so take the files of its *expected*
 *    locations then: those that the preflight has recorded on its host, or else the conventional one.
 * 2. Read and parse those files.
 * 3. Choose the locations to edit (`edit-locations.ts`).
 */
import { EditError } from "../../editors/errors";
import { ask } from "../../engine/ask";
import { readAhead } from "../../engine/concurrently";
import { Refusal, type MigrationError } from "../../engine/errors";
import type { Host } from "../../host/contract";
import { readCurrentContent } from "../../journal/in-place";
import type { HostContext } from "../driver";
import type { ClickHouseArgs } from "./args";
import {
  createNodeClassifier,
  listNodesByElement,
  type EditedConfig,
  type Node,
  type NodeClassifier,
  type ParsedFile,
} from "./config-file";
import { chooseFilesToEdit, findExpectedLocations } from "./edit-locations";
import { readLoadedConfig, type LoadedConfig } from "./loaded-config";
import type { ClickHouseServer } from "./query";
import { toClickHouseServer } from "./server";

export interface Configuration {
  readonly loadedConfig: LoadedConfigAnswer;
  /** All files of the configuration, as they are on disk now. */
  readonly files: readonly ParsedFile[];
  /** The files that a repointing edits, each with the elements to edit. */
  readonly filesToEdit: readonly EditedConfig[];
  /** Tells whether a list of nodes from this configuration has a server of `from` (`isFrom`), and a server of `to` (`isTo`). */
  readonly classifyNodes: NodeClassifier;
}

/**
 * The merged configuration that the running server has loaded. The server saves that configuration in a file in its data
 * directory. So finding it takes a query for the directory, and then a read of the file, and either can fail.
 */
type LoadedConfigAnswer =
  | { readonly state: "known"; readonly config: LoadedConfig }
  | { readonly state: "query failed"; readonly error: MigrationError }
  | { readonly state: "file unreadable"; readonly error: Refusal };

/** The files that were last read on each host in this operation. They are only a guess at the files that its server names next. */
const lastPaths = new WeakMap<Host, readonly string[]>();

export async function readConfiguration(
  context: Omit<HostContext<ClickHouseArgs>, "facts">,
): Promise<Configuration> {
  const { host, runtime } = context;
  const locating = locateFiles(context);
  const files = await readAhead(
    locating.then(({ paths }) => paths),
    lastPaths.get(host),
    (paths) => readConfigFiles(host, runtime.migration, paths),
  );
  const { loadedConfig, getExpected, paths } = await locating;
  lastPaths.set(host, paths);

  const nodes = listAllNodes(files, getLoadedConfig({ loadedConfig }));
  const classifyNodes = await createNodeClassifier(host, context, nodes);
  const filesToEdit = await chooseFilesToEdit(context, { files, getExpected, classifyNodes });
  return { loadedConfig, files, classifyNodes, filesToEdit };
}

async function locateFiles(context: Omit<HostContext<ClickHouseArgs>, "facts">) {
  // The record is read beside the query, to save a round trip. Its failure counts only where the record is needed.
  const [loadedConfig, expected] = await Promise.all([
    askForLoadedConfig(toClickHouseServer(context)),
    ask(findExpectedLocations(context)),
  ]);
  const getExpected = () => {
    if (expected.state !== "known") throw expected.error;
    return expected.value;
  };
  const loaded = getLoadedConfig({ loadedConfig });
  const paths = loaded ? loaded.files : getExpected().locations.map(({ path }) => path);
  return { loadedConfig, getExpected, paths };
}

async function askForLoadedConfig(server: ClickHouseServer): Promise<LoadedConfigAnswer> {
  const answer = await ask(readLoadedConfig(server));
  if (answer.state === "known") return { state: "known", config: answer.value };
  const { error } = answer;
  if (error instanceof Refusal) return { state: "file unreadable", error };
  return { state: "query failed", error };
}

/** @returns undefined if the configuration that the server has loaded is unknown, for whatever reason */
export function getLoadedConfig({
  loadedConfig,
}: Pick<Configuration, "loadedConfig">): LoadedConfig | undefined {
  return loadedConfig.state === "known" ? loadedConfig.config : undefined;
}

/** A file that is missing or does not parse is returned without elements. */
export function readConfigFiles(
  host: Host,
  migration: string,
  paths: readonly string[],
): Promise<ParsedFile[]> {
  const readAndParse = async (path: string) =>
    parseFile(path, await readCurrentContent({ host, migration, path }));
  return Promise.all([...new Set(paths)].map(readAndParse));
}

function parseFile(path: string, content: Buffer | undefined): ParsedFile {
  if (!content) return { path, content, elements: new Map() };
  try {
    return { path, content, elements: listNodesByElement(content, path) };
  } catch (error) {
    if (error instanceof EditError) return { path, content, elements: new Map(), error };
    throw error;
  }
}

function listAllNodes(files: readonly ParsedFile[], loaded: LoadedConfig | undefined): Node[] {
  const nodesInFiles = files.flatMap(({ elements }) => [...elements.values()].flat());
  const loadedNodes = loaded ? [...loaded.ensembles.values()].flat() : [];
  return [...nodesInFiles, ...loadedNodes];
}
