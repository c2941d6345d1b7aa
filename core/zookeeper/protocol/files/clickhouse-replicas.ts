/**
 * Finds the replicas of ClickHouse's tables in a tree, under any root and whatever the ACLs. Each replica registers its server in
 * `TABLE/replicas/NAME/host`, and holds the ephemeral `TABLE/replicas/NAME/is_active` while its table is attached.
 *
 * @see ReplicatedMergeTreeAddress::writeText in ClickHouse, for the content of `host`
 */
import type { ZnodeView } from "./znode";

export interface ClickHouseReplica {
  /** The znode `TABLE/replicas/NAME`. */
  readonly path: string;
  /** The server's `interserver_http_host`, which is its host name by default. */
  readonly host: string;
  /** The server's `interserver_http_port`, which tells two servers on one host apart. */
  readonly port: number;
  /** Whether it has its table attached. False also if no server serves the tree, whose ephemerals then prove nothing. */
  readonly isActive: boolean;
}

const HOST_SUFFIX = Buffer.from("/host");
const ACTIVE_SUFFIX = Buffer.from("/is_active");
const REPLICA_PATH = /\/replicas\/[^/]+$/;
const SERVER_ADDRESS = /^host: (.+)\nport: (\d+)\n/;

/** Feed it a tree's znodes, in any order. */
export class ClickHouseReplicaSearch {
  private readonly registered: Omit<ClickHouseReplica, "isActive">[] = [];
  private readonly activePaths = new Set<string>();

  onNode(node: ZnodeView): void {
    if (hasSuffix(node, ACTIVE_SUFFIX)) this.activePaths.add(node.path.slice(0, -ACTIVE_SUFFIX.length));
    if (!hasSuffix(node, HOST_SUFFIX)) return;
    const path = node.path.slice(0, -HOST_SUFFIX.length);
    if (!REPLICA_PATH.test(path)) return;
    // The znode is empty until the replica has started for the first time, and such a replica has no parts.
    const [, host, port] = SERVER_ADDRESS.exec(String(node.data)) ?? [];
    if (host !== undefined) this.registered.push({ path, host, port: Number(port) });
  }

  listReplicas(): ClickHouseReplica[] {
    return this.registered.map((replica) => ({ ...replica, isActive: this.activePaths.has(replica.path) }));
  }
}

/** Compares bytes, because decoding the path of every znode would slow down the reading of a large tree. */
function hasSuffix({ buffer, pathEnd, pathLength }: ZnodeView, suffix: Buffer): boolean {
  if (pathLength < suffix.length || buffer[pathEnd - 1] !== suffix.at(-1)) return false;
  return suffix.compare(buffer, pathEnd - suffix.length, pathEnd) === 0;
}
