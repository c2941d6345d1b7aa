/** Lists every ZooKeeper ensemble in a ClickHouse configuration. One file may have several. */
import { MalformedNode } from "../errors";
import { readText } from "./character-data";
import { isNode, readNode } from "./find-ensemble";
import { children, descendants, parseXml, type Element } from "./tree";

/**
 * Returns the servers of each ensemble, keyed by the element's path below the root. Malformed nodes are skipped here
 * and reported by `findEnsemble`.
 * @throws `xml-malformed`
 */
export function listEnsembles(text: string): Map<string, { host: string; port: number }[]> {
  const found = new Map<string, { host: string; port: number }[]>();
  for (const element of descendants(parseXml(text))) {
    const nodes = children(element).filter((child) => isNode(child) && isServer(child));
    if (nodes.length === 0) continue;
    const path = pathOf(element);
    found.set(path, [...(found.get(path) ?? []), ...nodes.flatMap((node) => serverOf(text, node))]);
  }
  return found;
}

/**
 * Returns the `<root>` (ZooKeeper's chroot) of each element that has one, by the element's path, without a trailing slash.
 * @throws `xml-malformed`
 */
export function listRoots(text: string): Map<string, string> {
  return new Map(
    [...descendants(parseXml(text))].flatMap((element) => {
      const root = children(element).some(isNode) && children(element).find(({ name }) => name === "root");
      return root ? [[pathOf(element), readText(text, root).replace(/\/$/, "")] as const] : [];
    }),
  );
}

/** Other elements are called `node` too, for example in query rules. */
function isServer(element: Element): boolean {
  return children(element).some(({ name }) => name === "host");
}

function serverOf(text: string, node: Element): { host: string; port: number }[] {
  try {
    const { host, port } = readNode(text, node);
    return [{ host, port }];
  } catch (error) {
    if (error instanceof MalformedNode) return [];
    throw error;
  }
}

function pathOf({ name, parent }: Element): string {
  return parent?.parent ? `${pathOf(parent)}/${name}` : name;
}
