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
 * @throws `xml-malformed`
 */
export function listEnsembles(text: string): Map<string, ServerAddress[]> {
  const serversByPath = new Map<string, ServerAddress[]>();
  for (const element of iterateDescendants(parseXml(text))) {
    const nodes = listChildren(element).filter(isNodeWithHost);
    if (nodes.length === 0) continue;
    const servers = nodes.map((node) => tryReadServer(text, node)).filter((server) => server !== undefined);
    serversByPath.getOrInsert(getElementPath(element), []).push(...servers);
  }
  return serversByPath;
}

/**
 * Returns the `<root>` (ZooKeeper's chroot) of each element that has one, by the element's path, without a trailing slash.
 * @throws `xml-malformed`
 */
export function listChroots(text: string): Map<string, string> {
  const chrootsByPath = new Map<string, string>();
  for (const element of iterateDescendants(parseXml(text))) {
    const children = listChildren(element);
    if (!children.some(isZooKeeperNode)) continue;
    const root = children.find(({ name }) => name === "root");
    if (root) chrootsByPath.set(getElementPath(element), readElementText(text, root).replace(/\/$/, ""));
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
