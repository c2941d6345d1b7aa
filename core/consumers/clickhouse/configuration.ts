/**
 * Finds every element in a server's configuration files that names an ensemble of the migration. All such elements are
 * edited.
 *
 * A running server reports which files it has loaded. Because the server may be down when it is repointed, the
 * preflight also records the locations on the server's host. No path is ever taken from the journal.
 */
import { z } from "zod";
import { EditError } from "../../editors/errors";
import { ask } from "../../engine/ask";
import type { MigrationError } from "../../engine/errors";
import { parseJson } from "../../engine/json";
import type { Host } from "../../host/contract";
import { readCurrentContent } from "../../journal/in-place";
import { readOriginal } from "../../journal/originals";
import { createMigrationDirectory, getMigrationDirectory } from "../../journal/state-directory";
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
import { toClickHouseServer } from "./server";

export interface ParsedFile {
  readonly path: string;
  /** Absent if there is no such file. */
  readonly content?: Buffer;
  /** The nodes of every element that has any, keyed by the element's path below the root. */
  readonly elements: ReadonlyMap<string, readonly Node[]>;
  /** Set if the file does not parse. */
  readonly error?: EditError;
}

export interface Configuration {
  /** Absent if the server's merged configuration cannot be read. */
  readonly loaded?: LoadedConfig;
  /** The reason why `loaded` is absent. */
  readonly unread?: MigrationError;
  /** The files that the server has loaded or, if those are unknown, the files recorded by the preflight. */
  readonly files: readonly ParsedFile[];
  readonly edited: readonly EditedConfig[];
  /** Reports which ensembles a list of nodes from these files names. Host names are resolved on the server's host. */
  readonly classifyNodes: NodeClassifier;
}

type ConfigContext = Omit<HostContext<ClickHouseArgs>, "facts">;

/** The location that the published procedure edits. */
const DEFAULT_LOCATION: ConfigLocation = {
  path: "/etc/clickhouse-server/metrika.xml",
  element: "zookeeper-servers",
};

/**
 * Reads a server's configuration files, and finds the elements to edit. Falls back to {@link DEFAULT_LOCATION}
 * only if the server is down and no locations were recorded.
 */
export async function readConfiguration(context: ConfigContext): Promise<Configuration> {
  const { host } = context;
  const { migration } = context.runtime;
  const [asked, recorded] = await Promise.all([
    tryReadLoadedConfig(toClickHouseServer(context)),
    loadConfigLocations(context),
  ]);
  const known = recorded ?? [DEFAULT_LOCATION];
  const files = await readConfigFiles(
    host,
    migration,
    asked.loaded?.files ?? known.map((location) => location.path),
  );
  const lists = files.flatMap(({ elements }) => [...elements.values()]);
  const classifyNodes = await createNodeClassifier(
    host,
    context,
    [...lists, ...(asked.loaded?.ensembles.values() ?? [])].flat(),
  );
  const named = files.flatMap((file) =>
    [...file.elements].flatMap(([name, nodes]) => {
      const { isTo, isFrom } = classifyNodes(nodes);
      return isTo || isFrom ? [{ path: file.path, element: name }] : [];
    }),
  );
  // Keep editing a known location if its file is damaged, or if no element names either ensemble any more.
  const changed = known.filter(
    (location) =>
      named.length === 0 || files.some((file) => file.path === location.path && isMissingOrBroken(file)),
  );
  const wereEditedBefore =
    changed.length > 0 &&
    (recorded ?? (await readOriginal({ host, migration, path: DEFAULT_LOCATION.path })));
  return {
    ...asked,
    files,
    classifyNodes,
    edited: groupByFile([...named, ...(wereEditedBefore ? changed : [])], files),
  };
}

function isMissingOrBroken({ content, error }: ParsedFile): boolean {
  return content === undefined || error !== undefined;
}

function groupByFile(places: readonly ConfigLocation[], files: readonly ParsedFile[]): EditedConfig[] {
  return files.flatMap(({ path, content }) => {
    const elements = [
      ...new Set(places.filter((location) => location.path === path).map((location) => location.element)),
    ];
    return elements.length > 0 ? [{ path, content, elements }] : [];
  });
}

async function tryReadLoadedConfig(
  server: ClickHouseServer,
): Promise<Pick<Configuration, "loaded" | "unread">> {
  const config = await ask(readLoadedConfig(server));
  return config.state === "known" ? { loaded: config.value } : { unread: config.error };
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

const recordSchema = z.array(z.object({ path: z.string().startsWith("/"), element: z.string() })).min(1);

export async function saveConfigLocations(
  context: ConfigContext,
  edited: readonly EditedConfig[],
): Promise<void> {
  const places = edited.flatMap(({ path, elements }) => elements.map((element) => ({ path, element })));
  const { host, runtime } = context;
  await createMigrationDirectory(host, runtime.migration);
  await host.writeFile(getConfigLocationsPath(context), `${JSON.stringify(places)}\n`, { mode: "0600" });
}

/**
 * Reads the file locations that the preflight recorded on the host. A damaged record counts as missing, and the next
 * preflight rewrites it.
 */
async function loadConfigLocations(context: ConfigContext): Promise<ConfigLocation[] | undefined> {
  const file = await context.host.readFile(getConfigLocationsPath(context));
  return file && parseJson(recordSchema, file.toString("utf8"));
}

function getConfigLocationsPath({ runtime, consumer }: ConfigContext): string {
  return `${getMigrationDirectory(runtime.migration)}/${consumer.name}-config-files.json`;
}
