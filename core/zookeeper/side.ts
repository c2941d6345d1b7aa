/**
 * One side of a migration: what plans and steps need to know about an ensemble, whether we installed it or its owners
 * run it with their own commands. Holds no connection, because it is stored in plans and journals.
 */
import { gte } from "semver";
import { namesOf } from "../arguments/hosts";
import type { ActiveSide } from "../engine/operation";
import type { Endpoint, HostAccess, World } from "../transports/contract";
import type { EnsembleArgs, ExistingArgs } from "./args";
import { addressOf, homeOf } from "./args";
import { membershipOf } from "./membership";

export interface Server {
  /** Short host name. */
  readonly name: string;
  /** What clients dial. */
  readonly address: string;
  /** Set if it was found to have no vote. */
  readonly observer?: true;
}

export interface Side {
  readonly side: ActiveSide;
  readonly servers: readonly Server[];
  readonly clientPort: number;
  readonly dataDir: string;
  readonly dataLogDir: string;
  /** Shell commands as the ensemble's owners run them, on the host itself. */
  readonly start: string;
  readonly stop: string;
  /** The version of its servers, as installed or as they report it. Undefined if nobody has seen them run. */
  readonly version?: string;
  /** The content of its znode /zookeeper/config, which clients may follow. Undefined if that is not known. */
  readonly membership?: string;
  /** Present if this package installed the ensemble. */
  readonly managed?: {
    /** Folder that holds bin/, conf/ and lib/. */
    readonly home: string;
    readonly runAs: string;
    readonly maxHeap: string;
    /** The log in which a server reports the digest of what it loaded. Undefined before 3.6, or if digests are off. */
    readonly digestLog?: string;
  };
  /** The largest request and the largest znode that its servers read, in bytes. ZooKeeper's default: 1 048 575. */
  readonly juteMaxBuffer: number;
  /** Whether `extendedTypesEnabled=true`. Without it, servers delete TTL nodes at start, as dead ephemerals. */
  readonly extendedTypes: boolean;
}

/** Servers that work together, and the port that clients dial. */
export type Ensemble = Pick<Side, "servers" | "clientPort">;

/** The client port of each server, to be dialled from the server's own host. */
export function endpointsOf(world: World, { servers, clientPort: port }: Ensemble): Endpoint<HostAccess>[] {
  return servers.map(({ name }) => ({ host: world.host(name), port }));
}

/** What clients dial: one address per server, such as `10.0.0.1:2181`. */
export function addressesOf({ servers, clientPort }: Ensemble): string[] {
  return servers.map(({ address }) => `${address}:${clientPort}`);
}

/** A side that this package installed. */
export type ManagedSide = Side & Required<Pick<Side, "managed">>;

/** `jute.maxbuffer`'s default, org.apache.jute.BinaryInputArchive. */
export const DEFAULT_JUTE_MAX_BUFFER = 0xfffff;

export function sideOfManaged(desired: EnsembleArgs, side: ActiveSide = "target"): ManagedSide {
  const home = homeOf(desired);
  return {
    side,
    servers: serversOf(desired),
    clientPort: desired.clientPort,
    dataDir: desired.dataDir,
    dataLogDir: desired.dataLogDir,
    start: serviceCommand(desired, "start"),
    stop: serviceCommand(desired, "stop"),
    version: desired.version,
    membership: membershipOf(desired),
    managed: {
      home,
      runAs: desired.runAs,
      maxHeap: desired.jvm.maxHeap,
      digestLog: digests(desired) ? `${desired.logDir}/zookeeper.log` : undefined,
    },
    juteMaxBuffer: juteMaxBufferOf(desired.jvm.flags),
    extendedTypes: (desired.zooCfg["extendedTypesEnabled"] ?? "false") === "true",
  };
}

/** @param found what the running servers report; if they are down, defaults are used */
export function sideOfExisting(
  desired: ExistingArgs,
  found: Partial<Pick<Side, "servers" | "version" | "juteMaxBuffer" | "extendedTypes">> = {},
): Side {
  return {
    side: "source",
    servers: found.servers ?? serversOf(desired),
    clientPort: desired.clientPort,
    dataDir: desired.dataDir,
    dataLogDir: desired.dataLogDir ?? desired.dataDir,
    start: desired.start,
    stop: desired.stop,
    version: found.version,
    juteMaxBuffer: found.juteMaxBuffer ?? DEFAULT_JUTE_MAX_BUFFER,
    extendedTypes: found.extendedTypes ?? false,
  };
}

/** Containers came with 3.5. If nobody has seen the version, we assume that the servers do not know them. */
export function knowsContainers({ version }: Pick<Side, "version">): boolean {
  return version !== undefined && gte(version, "3.5.0-alpha");
}

/** Whether the servers compute digests. Entries of zoo.cfg become JVM properties and override the JVM's flags. */
function digests({ version, zooCfg, jvm }: EnsembleArgs): boolean {
  const flags = jvm.flags.flatMap((flag) => flag.split(/\s+/));
  const flag = flags.findLast((one) => one.startsWith("-Dzookeeper.digest.enabled="))?.split("=")[1];
  return gte(version, "3.6.0") && (zooCfg["digest.enabled"] ?? flag ?? "true").toLowerCase() === "true";
}

/** `zk-old1, zk-old2` */
export function formatServers({ servers }: { readonly servers: readonly Server[] }): string {
  return servers.map(({ name }) => name).join(", ");
}

/** The same ensemble without its observers. */
export function votersOf<Some extends Pick<Side, "servers">>(ensemble: Some): Some {
  return { ...ensemble, servers: ensemble.servers.filter(({ observer }) => !observer) };
}

/** How many of an ensemble's voters make a quorum. */
export function quorumOf(ensemble: Pick<Side, "servers">): number {
  return Math.floor(votersOf(ensemble).servers.length / 2) + 1;
}

/** Finds the bytes in `-Djute.maxbuffer=…`; decimal or 0x, as Integer.getInteger reads it. The last one wins. */
export function juteMaxBufferOf(flags: readonly string[]): number {
  const values = flags
    .flatMap((flag) => flag.split(/\s+/))
    .map((flag) => /^-Djute\.maxbuffer=(0x[0-9a-fA-F]+|\d+)$/.exec(flag)?.[1])
    .filter((value): value is string => value !== undefined);
  const last = values[values.length - 1];
  return last === undefined ? DEFAULT_JUTE_MAX_BUFFER : Number(last);
}

export function serviceCommand(desired: EnsembleArgs, verb: "start" | "stop"): string {
  if (desired.service === "systemd") return `systemctl ${verb} zookeeper`;
  return `runuser -u ${desired.runAs} -- ${homeOf(desired)}/bin/zkServer.sh ${verb}`;
}

function serversOf(desired: Pick<ExistingArgs, "hosts">): Server[] {
  return namesOf(desired.hosts).map((name) => ({ name, address: addressOf(desired.hosts, name) }));
}
