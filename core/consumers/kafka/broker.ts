/**
 * Reads what a Kafka broker's own files say about it: its id, chroot, ports and durability settings.
 */
import { readProperties } from "../../editors/properties/parse-properties";
import { MigrationError } from "../../engine/errors";
import type { Host } from "../../host/contract";
import type { Program } from "../../host/programs";

export interface Broker {
  readonly id: string;
  /** The chroot in `zookeeper.connect`, or an empty string. */
  readonly chroot: string;
  /** From the broker's file. The settings in ZooKeeper override them. */
  readonly durability: Durability;
}

/** The settings that decide what a partition does when it is short of replicas. Undefined means not set at this level. */
export interface Durability {
  readonly minInSyncReplicas?: number;
  readonly allowsUncleanElection?: boolean;
}

/** Kafka's default `broker.id`, with which the broker generates an id, and stores it in its data directory. */
const GENERATED_ID = "-1";

/** Splits a broker's command line, which is `java … kafka.Kafka server.properties [--override key=value]…`. */
export function parseCommandLine({ name, args }: Program): { file?: string; overrides: string[] } {
  const [file, ...options] = args.includes(name) ? args.slice(args.indexOf(name) + 1) : [];
  const overrides = options.map((option) => option.replace(/^--override=?/, "")).filter(Boolean);
  return { file, overrides };
}

/**
 * @param overrides settings from the command line, as `key=value`
 * @throws MigrationError if no id is found
 */
export async function readBroker(
  host: Host,
  configPath: string,
  overrides: readonly string[] = [],
): Promise<Broker> {
  const config = await readPropertiesFile(host, configPath, overrides);
  const logDirectories = config.get("log.dirs") ?? config.get("log.dir") ?? "/tmp/kafka-logs";
  const [directory = ""] = logDirectories.split(",");
  let id: string | undefined = config.get("broker.id")?.trim() ?? GENERATED_ID;
  if (id === GENERATED_ID) {
    const metadata = await readPropertiesFile(host, `${directory.trim()}/meta.properties`);
    id = metadata.get("broker.id");
  }
  if (id === undefined)
    throw new MigrationError(
      "kafka-broker-id-missing",
      `${host.name}: there is no broker.id in ${configPath}, nor in ${directory}. Check that configPath is the file that this Kafka broker runs with.`,
    );
  // The `/kafka` in `zk1:2181,zk2:2181/kafka`.
  const chroot = /\/.*/.exec(config.get("zookeeper.connect") ?? "")?.[0].trim() ?? "";
  return { id, chroot, durability: parseDurability(Object.fromEntries(config)) };
}

/** A missing file counts as empty. */
async function readPropertiesFile(host: Host, path: string, overrides: readonly string[] = []) {
  return readProperties([String((await host.readFile(path)) ?? ""), ...overrides].join("\n"));
}

export function parseDurability(settings: Readonly<Record<string, string | undefined>>): Durability {
  const minimum = settings["min.insync.replicas"];
  const unclean = settings["unclean.leader.election.enable"];
  return {
    minInSyncReplicas: minimum === undefined ? undefined : Number(minimum),
    allowsUncleanElection: unclean === undefined ? undefined : unclean.trim().toLowerCase() === "true",
  };
}

const DEFAULT_BROKER_PORT = "9092";

/** Reads the ports of a broker's `listeners`, or else its older setting `port`. */
export async function readBrokerPorts(
  host: Host,
  configPath: string,
  overrides: readonly string[],
): Promise<number[]> {
  const config = await readPropertiesFile(host, configPath, overrides);
  const listeners = config.get("listeners") ?? config.get("port") ?? DEFAULT_BROKER_PORT;
  return listeners.split(",").map((listener) => Number(listener.split(":").at(-1)));
}
