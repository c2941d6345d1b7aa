/**
 * A fake of two ensembles of three, as plain data: what is on each disk, what runs, and which ports are closed. A copy of
 * it is what a kill at that moment leaves behind. It notes every broken invariant, whenever something has changed.
 */
import type { ActiveSide } from "../../../core/engine/operation";

export const SIDES = ["source", "target"] as const;
export const SERVERS = {
  source: ["zk-old1", "zk-old2", "zk-old3"],
  target: ["zk-new1", "zk-new2", "zk-new3"],
} as const;
const QUORUM = 2;

export interface Write {
  /** Unique across both ensembles, unlike a zxid. */
  readonly id: number;
  readonly zxid: number;
  readonly relayed?: boolean;
}

/** A `version-2`. */
export interface Folder {
  writes: readonly Write[];
  /** The zxid of its snapshot. The later writes are its log. */
  snapshot?: number;
  /** The file that disables the server. A link does so only while the port is not marked as closed. */
  noLog?: "file" | "link";
  /** Whether its server has acknowledged a write with it. */
  served?: boolean;
}

export interface Machine {
  readonly name: string;
  readonly side: ActiveSide;
  data: Folder;
  /** The folders `version-2.aside-…`, by name. */
  readonly backups: Record<string, Folder>;
  hasMyid: boolean;
  runs: boolean;
  portClosed: boolean;
  markedClosed: boolean;
  journal: string;
}

export interface Cluster {
  readonly machines: readonly Machine[];
  readonly leaders: Partial<Record<ActiveSide, string>>;
  /** Ids of the writes that a client was told have succeeded. */
  readonly acknowledged: number[];
  /** What the staging folder holds. */
  staged?: readonly Write[];
  /** How many folders have served. */
  served: number;
  readonly broken: string[];
}

/** The source serves. The target is installed, empty and stopped. */
export function newCluster(): Cluster {
  const machines = SIDES.flatMap((side) =>
    SERVERS[side].map((name): Machine => ({
      name,
      side,
      data: { writes: [], snapshot: side === "source" ? 0 : undefined },
      backups: {},
      hasMyid: true,
      runs: side === "source",
      portClosed: false,
      markedClosed: false,
      journal: "",
    })),
  );
  const cluster = { machines, leaders: {}, acknowledged: [], served: 0, broken: [] };
  settle(cluster);
  write(cluster, "source");
  return cluster;
}

export const machinesOf = ({ machines }: Cluster, side: ActiveSide) =>
  machines.filter((one) => one.side === side);
export const runningOf = (cluster: Cluster, side: ActiveSide) =>
  machinesOf(cluster, side).filter(({ runs }) => runs);
export const zxidOf = ({ writes }: Pick<Folder, "writes">) => writes.at(-1)?.zxid ?? 0;
export const hasData = ({ data }: Machine) => data.snapshot !== undefined;
export const hasLog = (data: Folder) => zxidOf(data) > (data.snapshot ?? 0);

export function isDisabled({ data, hasMyid, markedClosed }: Machine): boolean {
  return !hasMyid || data.noLog === "file" || (data.noLog === "link" && !markedClosed);
}

/** Whether a client can write there. */
export function isOpen(cluster: Cluster, side: ActiveSide): boolean {
  return cluster.leaders[side] !== undefined && runningOf(cluster, side).some((one) => !one.portClosed);
}

/** The one with the latest files. */
export function mostAdvanced(machines: readonly Machine[]): Machine {
  return machines.reduce((best, one) => (zxidOf(one.data) > zxidOf(best.data) ? one : best));
}

/** A client tries to write on that side. */
export function write(cluster: Cluster, side: ActiveSide): void {
  if (!isOpen(cluster, side)) return;
  const id = cluster.acknowledged.length;
  cluster.acknowledged.push(id);
  for (const { data } of runningOf(cluster, side)) {
    data.writes = [...data.writes, { id, zxid: zxidOf(data) + 1 }];
    if (!data.served) cluster.served++;
    data.served = true;
  }
}

/** Call this after each change. Elects leaders, syncs their followers, and checks what must hold at any time. */
export function settle(cluster: Cluster): void {
  for (const side of SIDES) {
    const running = runningOf(cluster, side);
    const sitting = running.find(({ name }) => name === cluster.leaders[side]);
    const leader = running.length < QUORUM ? undefined : (sitting ?? mostAdvanced(running));
    cluster.leaders[side] = leader?.name;
    if (leader) for (const { data } of running) data.writes = leader.data.writes;
  }
  const folders = cluster.machines.flatMap(({ data, backups }) => [data, ...Object.values(backups)]);
  const hasAll = (side: ActiveSide) =>
    machinesOf(cluster, side).filter((one) => lostOn(cluster, one).length === 0).length >= QUORUM;
  const invariants = {
    "both ensembles are open": SIDES.every((side) => isOpen(cluster, side)),
    "data that has served was deleted": folders.filter(({ served }) => served).length < cluster.served,
    "no ensemble has every acknowledged write": !SIDES.some(hasAll),
    "an open ensemble lacks an acknowledged write": SIDES.some(
      (side) => isOpen(cluster, side) && !hasAll(side),
    ),
  };
  for (const [what, isSo] of Object.entries(invariants))
    if (isSo && !cluster.broken.includes(what)) cluster.broken.push(what);
}

/** The acknowledged writes that a server does not have. */
export function lostOn({ acknowledged }: Cluster, { data }: Machine): number[] {
  const has = new Set(data.writes.map(({ id }) => id));
  return acknowledged.filter((id) => !has.has(id));
}

/** Shares the lists of writes, which are never changed in place. */
export function copyOf(cluster: Cluster): Cluster {
  const machines = cluster.machines.map((one) => ({
    ...one,
    data: { ...one.data },
    backups: Object.fromEntries(Object.entries(one.backups).map(([name, data]) => [name, { ...data }])),
  }));
  const { leaders, acknowledged, broken } = cluster;
  return {
    ...cluster,
    machines,
    leaders: { ...leaders },
    acknowledged: [...acknowledged],
    broken: [...broken],
  };
}
