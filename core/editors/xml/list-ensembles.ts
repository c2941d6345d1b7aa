/** Lists every ZooKeeper ensemble in a ClickHouse configuration. One file may have several. */
import { MalformedNode } from "../errors";
import { readElementText } from "./character-data";
import { isZooKeeperNode, readNode } from "./find-ensemble";
import { iterateDescendants, listChildren, parseXml, type Element } from "./tree";

/**
 * Returns the servers of each ensemble, keyed by the element's path below the root. Malformed nodes are skipped here
 * and reported by `findEnsemble`.
 * @throws `xml-malformed`
 */
export function listEnsembles(text: string): Map<string, { host: string; port: number }[]> {
  const found = new Map<string, { host: string; port: number }[]>();
  for (const element of iterateDescendants(parseXml(text))) {
    const nodes = listChildren(element).filter((child) => isZooKeeperNode(child) && hasHostElement(child));
    if (nodes.length === 0) continue;
    const path = getElementPath(element);
    found.set(path, [...(found.get(path) ?? []), ...nodes.flatMap((node) => tryReadServer(text, node))]);
  }
  return found;
}

/**
 * Returns the `<root>` (ZooKeeper's chroot) of each element that has one, by the element's path, without a trailing slash.
 * @throws `xml-malformed`
 */
export function listChroots(text: string): Map<string, string> {
  return new Map(
    [...iterateDescendants(parseXml(text))].flatMap((element) => {
      const root =
        listChildren(element).some(isZooKeeperNode) &&
        listChildren(element).find(({ name }) => name === "root");
      return root ? [[getElementPath(element), readElementText(text, root).replace(/\/$/, "")] as const] : [];
    }),
  );
}

/** Distinguishes ZooKeeper nodes from other `<node>` elements, such as those of query rules, which have no `<host>`. */
function hasHostElement(element: Element): boolean {
  return listChildren(element).some(({ name }) => name === "host");
}

function tryReadServer(text: string, node: Element): { host: string; port: number }[] {
  try {
    const { host, port } = readNode(text, node);
    return [{ host, port }];
  } catch (error) {
    if (error instanceof MalformedNode) return [];
    throw error;
  }
}

function getElementPath({ name, parent }: Element): string {
  return parent?.parent ? `${getElementPath(parent)}/${name}` : name;
}
