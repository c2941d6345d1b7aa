/**
 * Reads a ClickHouse server's configuration files, and finds the *locations* to edit. A location is an XML element in a
 * file, such as `zookeeper-servers` in metrika.xml, that lists ZooKeeper servers (*nodes*).
 *
 * 1. Ask the server which files it has loaded. If it cannot tell, take the files of the *expected* locations: those that the
 *    preflight has recorded on the host, or else a default.
 * 2. Search those files for every element that names a server of the source or of the target.
 * 3. Add the expected locations that this search has missed, so that they are edited or reported, and not silently skipped.
 */
import { EditError } from "../../editors/errors";
import { ask } from "../../engine/ask";
import { Refusal, type MigrationError } from "../../engine/errors";
import type { Host } from "../../host/contract";
import { readCurrentContent } from "../../journal/in-place";
import { readOriginal } from "../../journal/originals";
import { namesEitherSide } from "../connections";
import type { HostContext } from "../driver";
import type { ClickHouseArgs } from "./args";
import {
  createNodeClassifier,
  listNodesByElement,
  type ConfigLocation,
  type EditedConfig,
  type Node,
  type NodeClassifier,
} from "./config-file";
import { readLoadedConfig, type LoadedConfig } from "./loaded-config";
import type { ClickHouseServer } from "./query";
import { loadConfigLocations } from "./recorded-locations";
import { toClickHouseServer } from "./server";

export interface Configuration {
  /** The merged configuration that the running server has loaded. Either this or `loadFailure` is set. */
  readonly loaded?: LoadedConfig;
  readonly loadFailure?: LoadFailure;
  /** The files of step 1. */
  readonly files: readonly ParsedFile[];
  /** The locations of steps 2 and 3, grouped by file. */
  readonly filesToEdit: readonly EditedConfig[];
  /** Reports which ensembles a list of nodes from these files names. Host names are resolved on the server's host. */
  readonly classifyNodes: NodeClassifier;
}

/**
 * Why the loaded configuration is unknown. The server is asked for its data directory, which has that configuration in
 * a file.
 */
type LoadFailure =
  | { readonly kind: "query failed"; readonly error: MigrationError }
  | { readonly kind: "file unreadable"; readonly error: Refusal };

export interface ParsedFile {
  readonly path: string;
  /** Absent if there is no such file. */
  readonly content?: Buffer;
  /** The nodes of every element that has any, keyed by the element's path below the root. */
  readonly elements: ReadonlyMap<string, readonly Node[]>;
  /** Set if the file does not parse. */
  readonly error?: EditError;
}

interface ExpectedLocations {
  readonly origin: "record" | "default";
  readonly locations: readonly ConfigLocation[];
}

type ConfigContext = Omit<HostContext<ClickHouseArgs>, "facts">;

/** Where the nodes are in a conventional installation. */
const DEFAULT_LOCATION: ConfigLocation = {
  path: "/etc/clickhouse-server/metrika.xml",
  element: "zookeeper-servers",
};

export async function readConfiguration(context: ConfigContext): Promise<Configuration> {
  const [{ loaded, loadFailure }, expected] = await Promise.all([
    tryReadLoadedConfig(toClickHouseServer(context)),
    findExpectedLocations(context),
  ]);
  const paths = loaded?.files ?? expected.locations.map(({ path }) => path);
  const files = await readConfigFiles(context.host, context.runtime.migration, paths);

  const classifyNodes = await createNodeClassifier(context.host, context, listAllNodes(files, loaded));
  const found = findElementsNamingEitherSide(files, classifyNodes);

  const missed = listMissedLocations(expected.locations, found, files);
  const addsMissed = missed.length > 0 && (await areLocationsReliable(context, expected));
  const locations = addsMissed ? [...found, ...missed] : found;
  return { loaded, loadFailure, files, classifyNodes, filesToEdit: groupByFile(locations, files) };
}

async function tryReadLoadedConfig(
  server: ClickHouseServer,
): Promise<Pick<Configuration, "loaded" | "loadFailure">> {
  const answer = await ask(readLoadedConfig(server));
  if (answer.state === "known") return { loaded: answer.value };
  const { error } = answer;
  if (error instanceof Refusal) return { loadFailure: { kind: "file unreadable", error } };
  return { loadFailure: { kind: "query failed", error } };
}

async function findExpectedLocations(context: ConfigContext): Promise<ExpectedLocations> {
  const recorded = await loadConfigLocations(context);
  if (recorded) return { origin: "record", locations: recorded };
  return { origin: "default", locations: [DEFAULT_LOCATION] };
}

export function readConfigFiles(
  host: Host,
  migration: string,
  paths: readonly string[],
): Promise<ParsedFile[]> {
  const readAndParseFile = async (path: string): Promise<ParsedFile> => {
    const content = await readCurrentContent({ host, migration, path });
    try {
      return { path, content, elements: content ? listNodesByElement(content, path) : new Map() };
    } catch (error) {
      if (error instanceof EditError) return { path, content, elements: new Map(), error };
      throw error;
    }
  };
  return Promise.all([...new Set(paths)].map(readAndParseFile));
}

function listAllNodes(files: readonly ParsedFile[], loaded: LoadedConfig | undefined): Node[] {
  const nodesInFiles = files.flatMap(({ elements }) => [...elements.values()].flat());
  const loadedNodes = loaded ? [...loaded.ensembles.values()].flat() : [];
  return [...nodesInFiles, ...loadedNodes];
}

/** Finds the elements that name a server of the source or of the target. */
function findElementsNamingEitherSide(
  files: readonly ParsedFile[],
  classifyNodes: NodeClassifier,
): ConfigLocation[] {
  const locations: ConfigLocation[] = [];
  for (const { path, elements } of files) {
    for (const [element, nodes] of elements) {
      if (namesEitherSide(classifyNodes(nodes))) locations.push({ path, element });
    }
  }
  return locations;
}

function listMissedLocations(
  expected: readonly ConfigLocation[],
  found: readonly ConfigLocation[],
  files: readonly ParsedFile[],
): readonly ConfigLocation[] {
  // No element names either ensemble any more, for example after somebody's edit. The expected elements are the best lead.
  if (found.length === 0) return expected;
  // Otherwise the search is trusted, except in the files that it could not look into.
  const unsearchedPaths = files.filter(isMissingOrBroken).map(({ path }) => path);
  return expected.filter(({ path }) => unsearchedPaths.includes(path));
}

function isMissingOrBroken({ content, error }: ParsedFile): boolean {
  return content === undefined || error !== undefined;
}

/** The default location is only a guess, unless an earlier edit has saved the original of that file. */
async function areLocationsReliable(
  { host, runtime }: ConfigContext,
  { origin }: ExpectedLocations,
): Promise<boolean> {
  if (origin === "record") return true;
  const original = await readOriginal({ host, migration: runtime.migration, path: DEFAULT_LOCATION.path });
  return original !== undefined;
}

/**
 * Drops an expected location whose file is not among `files`. The running server does not load that file, so an edit
 * would have no effect.
 */
function groupByFile(locations: readonly ConfigLocation[], files: readonly ParsedFile[]): EditedConfig[] {
  const listElements = (path: string) =>
    locations.filter((location) => location.path === path).map(({ element }) => element);
  return files
    .map(({ path, content }) => ({ path, content, elements: [...new Set(listElements(path))] }))
    .filter(({ elements }) => elements.length > 0);
}
