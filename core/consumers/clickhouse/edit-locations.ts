/**
 * Chooses the *locations* that a repointing edits in a ClickHouse server's configuration. A location is an XML element that lists
 * ZooKeeper's servers in one file, such as `zookeeper-servers` in metrika.xml.
 *
 * Normally these are simply all elements that name a server of the source or of the target. But if somebody has deleted or broken
 * a file since the preflight, that search misses its elements, and the repointing would silently skip the file. So the locations
 * that are *expected* from earlier runs serve as a fallback. They are then edited, or reported as missing or broken.
 */
import { readOriginal } from "../../journal/originals";
import { namesEitherSide } from "../connections";
import type { HostContext } from "../driver";
import type { ClickHouseArgs } from "./args";
import type { ConfigLocation, EditedConfig, NodeClassifier, ParsedFile } from "./config-file";
import { loadConfigLocations } from "./recorded-locations";

type Context = Omit<HostContext<ClickHouseArgs>, "facts">;

interface ExpectedLocations {
  /** Whether the preflight has recorded the locations on the host. If not, they are {@link DEFAULT_LOCATION}. */
  readonly areRecorded: boolean;
  readonly locations: readonly ConfigLocation[];
}

/** Where the nodes are in a conventional installation. */
const DEFAULT_LOCATION: ConfigLocation = {
  path: "/etc/clickhouse-server/metrika.xml",
  element: "zookeeper-servers",
};

export async function findExpectedLocations(context: Context): Promise<ExpectedLocations> {
  const recorded = await loadConfigLocations(context);
  if (recorded) return { areRecorded: true, locations: recorded };
  return { areRecorded: false, locations: [DEFAULT_LOCATION] };
}

interface Search {
  /** The files of the server's configuration. */
  readonly files: readonly ParsedFile[];
  /** Called only if the search needs the fallback, so that a damaged record is harmless otherwise. */
  readonly getExpected: () => ExpectedLocations;
  readonly classifyNodes: NodeClassifier;
}

export async function chooseFilesToEdit(context: Context, search: Search): Promise<EditedConfig[]> {
  const found = findElementsNamingEitherSide(search);
  const fallback = await chooseFallbackLocations(context, search, found);
  const locations = [...found, ...fallback];

  // Only the files of the configuration count. Editing an expected file that the server no longer loads would have no effect.
  return search.files
    .map(({ path, content }) => ({ path, content, elements: listElementsInFile(locations, path) }))
    .filter(({ elements }) => elements.length > 0);
}

function findElementsNamingEitherSide({ files, classifyNodes }: Search): ConfigLocation[] {
  const locations: ConfigLocation[] = [];
  for (const { path, elements } of files) {
    for (const [element, nodes] of elements) {
      if (namesEitherSide(classifyNodes(nodes))) locations.push({ path, element });
    }
  }
  return locations;
}

/**
 * If the search has found nothing at all, the expected locations are the best lead. Otherwise the search is trusted, except in
 * the files that it could not look into.
 */
async function chooseFallbackLocations(
  context: Context,
  { files, getExpected }: Search,
  found: readonly ConfigLocation[],
): Promise<readonly ConfigLocation[]> {
  const unsearchedPaths = files.filter(isMissingOrBroken).map(({ path }) => path);
  if (found.length > 0 && unsearchedPaths.length === 0) return [];
  const expected = getExpected();
  const inUnsearchedFiles = expected.locations.filter(({ path }) => unsearchedPaths.includes(path));
  const candidates = found.length === 0 ? expected.locations : inUnsearchedFiles;
  if (candidates.length === 0) return [];

  // The default location is a mere guess, unless an earlier run has edited that file.
  const areCertain = expected.areRecorded || (await wasDefaultFileEdited(context));
  return areCertain ? candidates : [];
}

function isMissingOrBroken({ content, error }: ParsedFile): boolean {
  return content === undefined || error !== undefined;
}

/** Every edit first saves the file's original on the host. */
async function wasDefaultFileEdited({ host, runtime }: Context): Promise<boolean> {
  const original = await readOriginal({ host, migration: runtime.migration, path: DEFAULT_LOCATION.path });
  return original !== undefined;
}

function listElementsInFile(locations: readonly ConfigLocation[], path: string): string[] {
  const elements = locations.filter((location) => location.path === path).map(({ element }) => element);
  return [...new Set(elements)];
}
