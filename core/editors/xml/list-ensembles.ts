/** Lists every ZooKeeper ensemble in a ClickHouse configuration. One file may have several. */
import { MalformedNode } from "../errors";
import { readElementText } from "./character-data";
import { isNodeWithHost, isZooKeeperNode, readNode } from "./find-ensemble";
import { iterateDescendants, listChildren, parseXml, type Element } from "./tree";

interface ServerAddress {
  readonly host: string;
  readonly port: number;
}

/**
 * Returns the servers of each ensemble, keyed by the element's path below the root. Malformed nodes are skipped here
 * and reported by `findEnsemble`.
 * @param options.isMerged whether the text is ClickHouse's merged configuration, in which only the first element with a path counts
 * @throws `xml-malformed`
 */
export function listEnsembles(text: string, { isMerged = false } = {}): Map<string, ServerAddress[]> {
  const serversByPath = new Map<string, ServerAddress[]>();
  for (const element of iterateDescendants(parseXml(text))) {
    const nodes = listChildren(element).filter(isNodeWithHost);
    if (nodes.length === 0 || (isMerged && serversByPath.has(getElementPath(element)))) continue;
    const servers = nodes.map((node) => tryReadServer(text, node)).filter((server) => server !== undefined);
    serversByPath.getOrInsert(getElementPath(element), []).push(...servers);
  }
  return serversByPath;
}

/**
 * Returns the `<root>` (ZooKeeper's chroot) of the first ensemble with each path, without a trailing slash. It is empty if there is none.
 * @throws `xml-malformed`
 */
export function listChroots(text: string): Map<string, string> {
  const chrootsByPath = new Map<string, string>();
  for (const element of iterateDescendants(parseXml(text))) {
    const children = listChildren(element);
    if (!children.some(isZooKeeperNode)) continue;
    const root = children.find(({ name }) => name === "root");
    chrootsByPath.getOrInsert(
      getElementPath(element),
      root ? readElementText(text, root).replace(/\/$/, "") : "",
    );
  }
  return chrootsByPath;
}

function tryReadServer(text: string, node: Element): ServerAddress | undefined {
  try {
    const { host, port } = readNode(text, node);
    return { host, port };
  } catch (error) {
    if (error instanceof MalformedNode) return undefined;
    throw error;
  }
}

/** Returns a path such as `auxiliary_zookeepers/zookeeper2`, without the document's root element. */
function getElementPath({ name, parent }: Element): string {
  return parent?.parent ? `${getElementPath(parent)}/${name}` : name;
}
