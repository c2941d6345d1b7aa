/**
 * The metadata in ZooKeeper. `<root>/apps` holds `lock` while the tables are written for the first time, and `unlock`
 * after that. Tables are in `<root>/apps/<id>`, and partitions in `<root>/apps/<id>/<partition>`. Duplications and
 * backup policies are stored alongside, and are lost in a recovery.
 *
 * The first write goes in this order: lock, tables, partitions, unlock. If a meta dies in between, `lock` stays. Then
 * the next meta starts over, and does not load half of the tables.
 */
import type { Release } from "../server/config";
import type { AppView } from "../server/protocol";
import {
  type AppRecord,
  type PartitionRecord,
  decodeApp,
  decodePartition,
  encodeApp,
  encodePartition,
} from "../server/records";
import type { MetaSession } from "./zookeeper";

export class Storage {
  constructor(
    private readonly session: MetaSession,
    private readonly root: string,
    private readonly release: Release,
  ) {}

  async ensureRoot(): Promise<void> {
    await this.session.ensurePath(this.root);
  }

  /**
   * Loads all tables from ZooKeeper. Returns undefined if there are none, or if they are only half written.
   * @throws Error if `apps` holds anything other than `lock` or `unlock`
   */
  async loadApps(): Promise<readonly AppView[] | undefined> {
    const state = await this.session.get(`${this.root}/apps`);
    if (state === undefined || state === "lock") return undefined;
    if (state !== "unlock") throw new Error(`invalid data "${state}" on ${this.root}/apps`);
    const apps: AppView[] = [];
    for (const id of await this.listNumberedChildren(`${this.root}/apps`)) {
      const record = decodeApp((await this.session.get(`${this.root}/apps/${id}`)) ?? "");
      const partitions: PartitionRecord[] = [];
      for (const index of await this.listNumberedChildren(`${this.root}/apps/${id}`)) {
        partitions.push(
          decodePartition((await this.session.get(`${this.root}/apps/${id}/${index}`)) ?? "", this.release),
        );
      }
      apps.push({ ...record, partitions });
    }
    return apps.length === 0 ? undefined : apps;
  }

  /** Writes all tables to a root that has none. */
  async writeInitialApps(apps: readonly AppView[]): Promise<void> {
    await this.session.ensureNode(`${this.root}/apps`);
    await this.session.set(`${this.root}/apps`, "lock");
    for (const app of apps) await this.createApp(app);
    await this.session.set(`${this.root}/apps`, "unlock");
  }

  /**
   * Creates the `backup` and `bulk_load` znodes if they are missing, as every new leader does after loading the tables.
   */
  async ensureBackupAndBulkLoadRoots(): Promise<void> {
    await this.session.ensureNode(`${this.root}/backup`);
    await this.session.ensureNode(`${this.root}/bulk_load`);
  }

  async createApp(app: AppView): Promise<void> {
    const path = `${this.root}/apps/${app.app_id}`;
    await this.session.ensureNode(path, encodeApp(app, this.release));
    for (const [index, partition] of app.partitions.entries()) {
      await this.session.ensureNode(`${path}/${index}`, encodePartition(partition, this.release));
    }
  }

  async saveApp(app: AppRecord): Promise<void> {
    await this.session.set(`${this.root}/apps/${app.app_id}`, encodeApp(app, this.release));
  }

  async savePartition(partition: PartitionRecord): Promise<void> {
    const [appId, index] = partition.pid.split(".");
    await this.session.set(`${this.root}/apps/${appId}/${index}`, encodePartition(partition, this.release));
  }

  /** Adds a duplication of a table. A recovery loses it. */
  async addDuplication(appId: number, id: number, data: string): Promise<void> {
    await this.session.ensureNode(`${this.root}/apps/${appId}/duplication`);
    await this.session.ensureNode(`${this.root}/apps/${appId}/duplication/${id}`, data);
  }

  /** Adds a backup policy. A recovery loses it. */
  async addBackupPolicy(name: string, data: string): Promise<void> {
    await this.session.ensureNode(`${this.root}/backup/${name}`, data);
  }

  /** Returns the numeric child names (table ids or partition indexes), skipping children such as `duplication`. */
  private async listNumberedChildren(path: string): Promise<readonly number[]> {
    const names = await this.session.listChildren(path);
    return names
      .filter((name) => /^\d+$/.test(name))
      .map(Number)
      .sort((a, b) => a - b);
  }
}
