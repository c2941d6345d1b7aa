/**
 * Finds every element in a server's configuration files that names an ensemble of the migration. All such elements are
 * edited.
 *
 * A running server reports which files it has loaded. Because the server may be down when it is repointed, the
 * preflight also records the locations on the server's host. No path is ever taken from the journal.
 */
import { z } from "zod";
import { EditError } from "../../editors/errors";
import { MigrationError } from "../../engine/errors";
import { folderOf, makeFolder } from "../../journal/folder";
import { readCutOff } from "../../journal/in-place";
import { readOriginal } from "../../journal/originals";
import type { Host } from "../../host/contract";
import {
  listNodes,
  sidesOfNodes,
  type ConfigLocation,
  type EditedConfig,
  type Node,
  type SidesOf,
} from "./config-file";
import type { HostContext } from "../driver";
import { serverOf } from "./asked-server";
import type { ClickHouseArgs } from "./args";
import { readLoaded, type Loaded } from "./loaded";
import type { ClickHouseServer } from "./query";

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
  readonly loaded?: Loaded;
  /** The reason why `loaded` is absent. */
  readonly unread?: MigrationError;
  /** The files that the server has loaded or, if those are unknown, the files recorded by the preflight. */
  readonly files: readonly ParsedFile[];
  readonly edited: readonly EditedConfig[];
  /** Reports which ensembles a list of nodes from these files names. Host names are resolved on the server's host. */
  readonly sidesOf: SidesOf;
}

type Search = Omit<HostContext<ClickHouseArgs>, "facts">;

/** The defaults of `configPath` and `element`. */
const METRIKA: ConfigLocation = { path: "/etc/clickhouse-server/metrika.xml", element: "zookeeper-servers" };

/** The arguments `configPath` and `element` are trusted only if the server is down and no locations were recorded. */
export async function readConfiguration(search: Search): Promise<Configuration> {
  const { host } = search;
  const { migration } = search.runtime;
  const { configPath: path = METRIKA.path, element = METRIKA.element } = search.consumer;
  const [asked, recorded] = await Promise.all([askLoaded(serverOf(search)), readRecord(search)]);
  const known = recorded ?? [{ path, element }];
  const files = await readFiles(host, migration, asked.loaded?.files ?? known.map((one) => one.path));
  const lists = files.flatMap(({ elements }) => [...elements.values()]);
  const sidesOf = await sidesOfNodes(
    host,
    search,
    [...lists, ...(asked.loaded?.ensembles.values() ?? [])].flat(),
  );
  const named = files.flatMap((file) =>
    [...file.elements].flatMap(([name, nodes]) => {
      const { isTo, isFrom } = sidesOf(nodes);
      return isTo || isFrom ? [{ path: file.path, element: name }] : [];
    }),
  );
  // Keep editing a known location if its file is damaged, or if no element names either ensemble any more.
  const changed = known.filter(
    (one) => named.length === 0 || files.some((file) => file.path === one.path && isLost(file)),
  );
  const areOurs = changed.length > 0 && (recorded ?? (await readOriginal({ host, migration, path })));
  return { ...asked, files, sidesOf, edited: byFile([...named, ...(areOurs ? changed : [])], files) };
}

function isLost({ content, error }: ParsedFile): boolean {
  return content === undefined || error !== undefined;
}

function byFile(places: readonly ConfigLocation[], files: readonly ParsedFile[]): EditedConfig[] {
  return files.flatMap(({ path, content }) => {
    const elements = [...new Set(places.filter((one) => one.path === path).map((one) => one.element))];
    return elements.length > 0 ? [{ path, content, elements }] : [];
  });
}

async function askLoaded(server: ClickHouseServer): Promise<Pick<Configuration, "loaded" | "unread">> {
  try {
    return { loaded: await readLoaded(server) };
  } catch (error) {
    if (error instanceof MigrationError) return { unread: error };
    throw error;
  }
}

export function readFiles(host: Host, migration: string, paths: readonly string[]): Promise<ParsedFile[]> {
  const read = async (path: string): Promise<ParsedFile> => {
    const [cutOff, file] = await Promise.all([readCutOff({ host, migration, path }), host.readFile(path)]);
    const content = cutOff ?? file;
    try {
      return { path, content, elements: content ? listNodes(content, path) : new Map() };
    } catch (error) {
      if (error instanceof EditError) return { path, content, elements: new Map(), error };
      throw error;
    }
  };
  return Promise.all([...new Set(paths)].map(read));
}

const recordSchema = z.array(z.object({ path: z.string().startsWith("/"), element: z.string() })).min(1);

export async function writeRecord(search: Search, edited: readonly EditedConfig[]): Promise<void> {
  const places = edited.flatMap(({ path, elements }) => elements.map((element) => ({ path, element })));
  const { host, runtime } = search;
  await makeFolder(host, runtime.migration);
  await host.writeFile(recordOf(search), `${JSON.stringify(places)}\n`, { mode: "0600" });
}

/** A damaged record is treated as missing, and the next preflight rewrites it. */
async function readRecord(search: Search): Promise<ConfigLocation[] | undefined> {
  const file = await search.host.readFile(recordOf(search));
  try {
    return file && recordSchema.safeParse(JSON.parse(file.toString("utf8"))).data;
  } catch (error) {
    if (error instanceof SyntaxError) return undefined;
    throw error;
  }
}

function recordOf({ runtime, consumer }: Search): string {
  return `${folderOf(runtime.migration)}/${consumer.name}-config-files.json`;
}
