/**
 * What the leading meta keeps in memory: tables, replica servers, and the level.
 *
 * The level from `set_meta_level blind` is held only in memory. A restart forgets it, and nothing in ZooKeeper shows
 * that it was ever set.
 */
import type { Config } from "../server/config";
import type { AppView } from "../server/protocol";
import { type Node, type PartitionRecord, listPartitionMembers } from "../server/records";

export const LEVELS = ["stopped", "blind", "freezed", "steady", "lively"];

interface KnownNode extends Node {
  alive: boolean;
  lastBeacon: number;
}

export class MetaState {
  readonly apps = new Map<number, AppView>();
  private readonly known = new Map<string, KnownNode>();
  /** The configured function level, which can differ from the effective `level`. */
  levelSet: string;
  private readonly minAlive: number;

  constructor(config: Config) {
    this.levelSet = config.text("meta_server", "meta_function_level_on_start", "steady");
    this.minAlive = config.getNumber("meta_server", "min_live_node_count_for_unfreeze", 3);
  }

  /** Adopts the tables loaded from ZooKeeper. Nodes that hold partitions count as alive until their grace period ends. */
  load(apps: readonly AppView[]): void {
    for (const app of apps) {
      this.apps.set(app.app_id, app);
      for (const partition of app.partitions) {
        for (const node of listPartitionMembers(partition))
          if (!this.known.has(node.name)) this.recordBeacon(node);
      }
    }
  }

  get nodes(): readonly (Node & { readonly alive: boolean })[] {
    return [...this.known.values()].sort((a, b) => a.name.localeCompare(b.name));
  }

  recordBeacon(node: Node): void {
    this.known.set(node.name, { ...node, alive: true, lastBeacon: Date.now() });
  }

  /** Marks nodes as dead if they have sent no beacon for `graceMs`. */
  markDeadNodes(graceMs: number): void {
    for (const node of this.known.values()) if (Date.now() - node.lastBeacon > graceMs) node.alive = false;
  }

  isAlive(node: Node): boolean {
    return this.known.get(node.name)?.alive === true;
  }

  /** Returns the previously configured level. */
  setLevel(level: string): string {
    const old = this.levelSet;
    this.levelSet = level;
    return old;
  }

  /** The effective function level. If too few nodes are alive, `steady` and `lively` become `freezed`. */
  get level(): string {
    const all = this.nodes;
    const alive = all.filter((node) => node.alive).length;
    const frozen = alive < this.minAlive || alive * 100 < all.length * 65;
    return frozen && this.isLevelAtLeast("steady") ? "freezed" : this.levelSet;
  }

  /** Compares against the configured level, not the effective level. */
  isLevelAtLeast(level: string): boolean {
    return LEVELS.indexOf(this.levelSet) >= LEVELS.indexOf(level);
  }

  partition(gpid: string): PartitionRecord | undefined {
    const [appId, index] = gpid.split(".").map(Number);
    return this.apps.get(appId ?? -1)?.partitions[index ?? -1];
  }

  setPartition(partition: PartitionRecord): void {
    const [appId = -1, index] = partition.pid.split(".").map(Number);
    const app = this.apps.get(appId);
    if (app === undefined) return;
    this.apps.set(appId, {
      ...app,
      partitions: app.partitions.map((old, position) => (position === index ? partition : old)),
    });
  }

  findAppByName(name: string): AppView | undefined {
    return this.apps.values().find((app) => app.app_name === name && app.status === "AVAILABLE");
  }

  /** Counts the replicas on a node, so that new ones go where there are fewest. */
  countNodeReplicas(node: Node): { readonly primaries: number; readonly total: number } {
    const partitions = [...this.apps.values()].flatMap((app) => app.partitions);
    return {
      primaries: partitions.filter((partition) => partition.primary?.name === node.name).length,
      total: partitions.filter((partition) =>
        listPartitionMembers(partition).some(({ name }) => name === node.name),
      ).length,
    };
  }
}
