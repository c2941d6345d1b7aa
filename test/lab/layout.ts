/**
 * Names, addresses, ports and directories of the lab. They are in one place because the hosts' files, the network, the
 * inventory and the tests must all agree on them.
 */
import { join } from "node:path";

/**
 * The sets of hosts that a lab can boot. Each ensemble has three servers unless noted:
 * - `zookeeper`: the two ensembles without a consumer.
 * - `single`: one standalone old server, and one new host.
 * - `clickhouse-single` and `pegasus-single`: the same, with consumers. For tests that are not about ensembles.
 * - `apps`: the two ensembles, and two empty hosts for clients.
 * - `spares`: one standalone old server, three new hosts, and three empty hosts that can become members.
 * - `clickhouse-spares`: `clickhouse`, and two such empty hosts.
 * - `fleet`: the two ensembles, light hosts with a fake ClickHouse, and a jump host. See `fleet/hosts.ts`.
 * - `observer`: five old servers. The last one is an observer.
 */
export const SCENARIOS = [
  "clickhouse",
  "pegasus",
  "full",
  "zookeeper",
  "single",
  "clickhouse-single",
  "pegasus-single",
  "observer",
  "apps",
  "spares",
  "clickhouse-spares",
  "fleet",
] as const;
export type Scenario = (typeof SCENARIOS)[number];

export type Role =
  | "old-zookeeper"
  | "new-zookeeper"
  | "clickhouse"
  | "pegasus-meta"
  | "pegasus-replica"
  | "app"
  | "jump"
  | "fleet";

export interface HostSpec {
  readonly name: string;
  readonly address: string;
  readonly role: Role;
}

/**
 * The number of this lab on the machine, 0 to 9, from `PULUMI_ZOOKEEPER_LAB`. The default is 0. Each lab has its own
 * network, disks and inventory, so that several labs can run side by side.
 */
export const LAB_NUMBER = parseLabNumber(process.env.PULUMI_ZOOKEEPER_LAB ?? "0");

function parseLabNumber(text: string): number {
  if (/^\d$/.test(text)) return Number(text);
  throw new Error(`PULUMI_ZOOKEEPER_LAB: found "${text}"; expected one digit. Choose one from 0 to 9.`);
}

const NETWORK = `10.77.${LAB_NUMBER}`;
export const BRIDGE = `pzk${LAB_NUMBER}`;
export const BRIDGE_ADDRESS = `${NETWORK}.1`;
export const NETWORK_PREFIX = 24;
/**
 * Prefix of every network namespace and link of the lab, so that leftovers of a crashed lab can be recognised by name.
 */
export const NAME_PREFIX = `pzk${LAB_NUMBER}-`;

export const ZK_CLIENT_PORT = 2181;
export const ZK_PEER_PORT = 2888;
export const ZK_ELECTION_PORT = 3888;
export const CLICKHOUSE_HTTP_PORT = 8123;
export const CLICKHOUSE_TCP_PORT = 9000;
export const SSH_PORT = 22;
/** Pegasus's default ports. */
export const PEGASUS_META_PORT = 34601;
export const PEGASUS_REPLICA_PORT = 34801;

/** How long after its last connection through an old address a client blocks finalizing, with a margin. */
export const FORWARDED_CLIENT_MEMORY_MS = 62_000;

/** Directory on the hosts with the JVM class archives that setup builds: `source.jsa` and `target.jsa`. */
export const CLASS_DATA_DIR = "/opt/class-data";
/**
 * JVM flags for a short-lived ZooKeeper that shares two cores with a dozen others. G1 is the only collector with which
 * Java 17 loads the heap objects of the class archive. Only the C1 compiler runs, and only for hot code. The heap uses
 * transparent huge pages, as it does by default on most distributions. log4j's JMX beans are unused, so they are not
 * registered.
 */
export const getLabJvmFlags = (side: "source" | "target"): string[] => [
  "-XX:+UseG1GC",
  "-XX:TieredStopAtLevel=1",
  "-XX:CompileThresholdScaling=5",
  "-XX:-UsePerfData",
  "-XX:+UseTransparentHugePages",
  "-Dzookeeper.jmx.log4j.disable=true",
  ...getClassArchiveFlags(side),
];
/**
 * JVM flags that speed up startup by loading classes from a shared archive, without relocation or bytecode
 * verification.
 */
export const getClassArchiveFlags = (side: "source" | "target"): string[] => [
  "-XX:+UnlockDiagnosticVMOptions",
  "-XX:-BytecodeVerificationRemote",
  "-XX:ArchiveRelocationMode=0",
  `-XX:SharedArchiveFile=${CLASS_DATA_DIR}/${side}.jsa`,
];
export const ZK_DATA_DIR = "/opt/zookeeper/data";
export const ZK_DATA_LOG_DIR = "/opt/zookeeper/log";

const ADDRESSES: Readonly<Record<Role, readonly [prefix: string, firstAddress: number, count: number]>> = {
  "old-zookeeper": ["zk-old", 11, 3],
  "new-zookeeper": ["zk-new", 21, 3],
  clickhouse: ["ck", 31, 2],
  "pegasus-meta": ["pg-meta", 41, 2],
  "pegasus-replica": ["pg-rep", 51, 3],
  app: ["app", 71, 2],
  jump: ["jump", 99, 1],
  fleet: ["fleet", 101, 10],
};
/** The fleet's addresses end at 254. */
export const MAX_FLEET_HOSTS = 154;

const ROLES: Readonly<Record<Scenario, readonly Role[]>> = {
  clickhouse: ["old-zookeeper", "new-zookeeper", "clickhouse"],
  pegasus: ["old-zookeeper", "new-zookeeper", "pegasus-meta", "pegasus-replica"],
  full: ["old-zookeeper", "new-zookeeper", "clickhouse", "pegasus-meta", "pegasus-replica"],
  zookeeper: ["old-zookeeper", "new-zookeeper"],
  single: ["old-zookeeper", "new-zookeeper"],
  "clickhouse-single": ["old-zookeeper", "new-zookeeper", "clickhouse"],
  "pegasus-single": ["old-zookeeper", "new-zookeeper", "pegasus-meta", "pegasus-replica"],
  observer: ["old-zookeeper", "new-zookeeper"],
  apps: ["old-zookeeper", "new-zookeeper", "app"],
  spares: ["old-zookeeper", "new-zookeeper", "app"],
  "clickhouse-spares": ["old-zookeeper", "new-zookeeper", "clickhouse", "app"],
  fleet: ["old-zookeeper", "new-zookeeper", "jump", "fleet"],
};
const ONE_OF_EACH = { "old-zookeeper": 1, "new-zookeeper": 1 };
export type HostCounts = Partial<Record<Role, number>>;
/** Per-scenario overrides of the host counts in {@link ADDRESSES}. */
const COUNTS: Partial<Record<Scenario, HostCounts>> = {
  single: ONE_OF_EACH,
  "clickhouse-single": ONE_OF_EACH,
  "pegasus-single": ONE_OF_EACH,
  observer: { "old-zookeeper": 5 },
  spares: { "old-zookeeper": 1, app: 3 },
};

/** The hosts of a scenario, the old ensemble first. */
export function listScenarioHosts(scenario: Scenario, counts = COUNTS[scenario]): HostSpec[] {
  return ROLES[scenario].flatMap((role) => {
    const [prefix, first, usual] = ADDRESSES[role];
    return Array.from({ length: counts?.[role] ?? usual }, (_, index) => ({
      name: `${prefix}${index + 1}`,
      address: `${NETWORK}.${first + index}`,
      role,
    }));
  });
}

export function filterByRole(hosts: readonly HostSpec[], role: Role): HostSpec[] {
  return hosts.filter((host) => host.role === role);
}

/** Returns the hosts' ZooKeeper connect string, such as `10.77.0.11:2181,10.77.0.12:2181`. */
export function formatLabConnectString(hosts: readonly HostSpec[]): string {
  return hosts.map((host) => `${host.address}:${ZK_CLIENT_PORT}`).join(",");
}

/**
 * The directory of the hosts' disks. If it is on an overlay, as in a container, the lab mounts a tmpfs on it. To keep
 * the disks out of memory there, set `PULUMI_ZOOKEEPER_LAB_DIR` to a directory on a volume.
 */
export function getLabStateDir(): string {
  const parent = process.env.PULUMI_ZOOKEEPER_LAB_DIR ?? "/var/lib/pulumi-zookeeper-lab";
  return join(parent, String(LAB_NUMBER));
}

/**
 * Everything that a lab creates in {@link getLabStateDir}, in the order in which it is removed. lab.json comes last, so that
 * an interrupted removal is still recognised as a lab.
 */
export const STATE_ENTRIES = ["hosts", "images", "saved", "keys", "security", "layers", "lab.json"] as const;
/** Use this for every path in {@link getLabStateDir}, so that nothing is created that `lab down` does not remove. */
export const getLabStatePath = (entry: (typeof STATE_ENTRIES)[number]) => join(getLabStateDir(), entry);

export const getHostDir = (name: string) => join(getLabStatePath("hosts"), name);
/**
 * The directory of the hosts' read-only overlay layers. It is a separate tmpfs, because overlayfs rejects a lower layer
 * nested in another, and `/` is already a lower layer.
 */
export const getLayersDir = () => getLabStatePath("layers");
export const getKeysDir = () => getLabStatePath("keys");
export const getSavedDisksDir = (name: string) => join(getLabStatePath("saved"), name);
export const getCheckoutDir = () => join(__dirname, "../..");
/** Returns the inventory's path: `.lab/inventory.json` for lab 0, and `.lab/N/inventory.json` for lab N. */
export const getInventoryFile = () =>
  join(getCheckoutDir(), ".lab", ...(LAB_NUMBER === 0 ? [] : [String(LAB_NUMBER)]), "inventory.json");
