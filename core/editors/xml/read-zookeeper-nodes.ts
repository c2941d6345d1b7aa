/** Reads the settings of one ZooKeeper ensemble from a ClickHouse configuration file. */
import { readElementText } from "./character-data";
import { findEnsemble, type FoundEnsemble } from "./find-ensemble";
import { listChildren } from "./tree";

export interface ZooKeeperNode {
  readonly host: string;
  readonly port: number;
  /** Whether ClickHouse connects to this node over TLS. */
  readonly secure: boolean;
  /** The `index` attribute, which ClickHouse ignores but administrators use to number the nodes. */
  readonly index?: string;
}

export interface ZooKeeperEnsembleConfig {
  readonly nodes: readonly ZooKeeperNode[];
  /** The chroot: ClickHouse puts it in front of every path. */
  readonly root?: string;
  /** Milliseconds, as written; ClickHouse's default is 30000. */
  readonly sessionTimeoutMs?: number;
  /** Milliseconds, as written; ClickHouse's default is 10000. */
  readonly operationTimeoutMs?: number;
  /**
   * Whether `<identity>` is set, so that ClickHouse authenticates and restricts its znodes to that identity. The secret
   * is not read.
   */
  readonly hasIdentity: boolean;
}

/**
 * Reads the nodes of `element`, in file order, and the settings beside them.
 * @param element name or path of the ensemble's element; see {@link findEnsemble} for the lookup rules.
 * @throws `element-not-found`, `element-found-twice`, `element-without-nodes`, `nodes-elsewhere`, MalformedNode,
 * `xml-malformed`
 */
export function readZooKeeperNodes(text: string, element: string): ZooKeeperEnsembleConfig {
  const ensemble = findEnsemble(text, element);
  const root = readSetting(text, ensemble, "root");
  return {
    nodes: ensemble.nodes.map(({ host, port, secure, index }) => ({
      host,
      port,
      secure,
      ...(index === undefined ? {} : { index }),
    })),
    ...(root === undefined ? {} : { root }),
    ...toMillisecondsField("sessionTimeoutMs", readSetting(text, ensemble, "session_timeout_ms")),
    ...toMillisecondsField("operationTimeoutMs", readSetting(text, ensemble, "operation_timeout_ms")),
    hasIdentity: listChildren(ensemble.element).some(({ name }) => name === "identity"),
  };
}

function readSetting(text: string, ensemble: FoundEnsemble, name: string): string | undefined {
  const element = listChildren(ensemble.element).find((child) => child.name === name);
  return element ? readElementText(text, element) : undefined;
}

function toMillisecondsField<Name extends string>(
  name: Name,
  value: string | undefined,
): { [key in Name]?: number } {
  return value !== undefined && /^[0-9]{1,12}$/.test(value)
    ? ({ [name]: Number(value) } as { [key in Name]?: number })
    : {};
}
