/**
 * Defines how a host of each role is set up: its read-only overlay layers, its initial files, and its readiness check.
 *
 * To add a new kind of host, add an entry here and its addresses in layout.ts.
 */
import { existsSync } from "node:fs";
import { putClickHouse, untilWritable, type ClickHouseServers } from "./clickhouse";
import { Disk } from "./disk";
import { withRole, type HostSpec, type Role } from "./layout";
import { putPegasus, untilHealthy } from "./pegasus-hosts";
import { putOldZooKeeper, untilQuorum, type OldZooKeeper } from "./old-zookeeper";

export interface Part {
  /** Names of subdirectories of `getLayersDir()`, uppermost first. */
  readonly layers: readonly string[];
  /** Writes the host's own files; the disk has just been wiped and the host is off. */
  put(disk: Disk, spec: HostSpec, lab: PartContext): void;
  /** Waits until all hosts of this role serve. It does not wait for services that do not start at boot. */
  untilReady(hosts: readonly HostSpec[]): Promise<void>;
}

export interface PartContext {
  readonly everyHost: readonly HostSpec[];
  readonly znodes: number;
  readonly source: OldZooKeeper;
  readonly clickhouse: ClickHouseServers;
}

const nothing: Part = {
  layers: ["class-data", "clock", "firewall", "base"],
  put: () => undefined,
  untilReady: async () => undefined,
};

/** An ensemble that runs from the first boot on. */
const runningEnsemble: Part = {
  layers: ["old-zookeeper", "class-data", "clock", "firewall", "base"],
  put: (disk, spec, lab) => putOldZooKeeper(disk, withRole(lab.everyHost, spec.role), lab.source, lab.znodes),
  untilReady: async (hosts) => {
    if (hosts.every((host) => startsAtBoot(host, "zookeeper"))) await untilQuorum(hosts);
  },
};

/** The roles are listed in the order in which they become ready: ClickHouse starts once the old ensemble serves. */
export const PARTS: Readonly<Record<Role, Part>> = {
  "old-zookeeper": runningEnsemble,
  "other-zookeeper": runningEnsemble,
  "new-zookeeper": nothing,
  app: nothing,
  clickhouse: {
    layers: ["clickhouse", "firewall", "base"],
    put: (disk, _spec, lab) => putClickHouse(disk, withRole(lab.everyHost, "old-zookeeper"), lab.clickhouse),
    untilReady: (hosts) => untilWritable(hosts.filter((host) => startsAtBoot(host, "clickhouse"))),
  },
  "pegasus-meta": {
    layers: ["base"],
    put: (disk, spec, lab) => putPegasus(disk, spec, lab.everyHost),
    untilReady: (hosts) => untilHealthy(hosts.filter((host) => startsAtBoot(host, "pegasus"))),
  },
  "pegasus-replica": {
    layers: ["base"],
    put: (disk, spec, lab) => putPegasus(disk, spec, lab.everyHost),
    // The readiness check of the metas already covers the replica servers.
    untilReady: async () => undefined,
  },
};

function startsAtBoot(host: HostSpec, service: string): boolean {
  return !existsSync(new Disk(host.name).at(`/etc/lab/boot.d/${service}.disabled`));
}
