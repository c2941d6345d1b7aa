/**
 * What the leading meta does once its tables are loaded: it answers config syncs, writes configurations, repairs
 * partitions, and runs the shell's commands.
 *
 * Changes are serialized, and written to ZooKeeper before memory, so that the next leader can read every change that
 * was acknowledged.
 */
import type { Config } from "../server/config";
import type { Log } from "../server/log";
import { type AppView, type Calls, type ErrorCode, type Reply } from "../server/protocol";
import { type AppRecord, type PartitionRecord, listPartitionMembers } from "../server/records";
import { sendProposal, chooseProposal } from "./cure";
import { buildNewApp } from "./new-app";
import { reconfigurePartition } from "./reconfigure";
import { LEVELS, type MetaState } from "./state";
import type { Storage } from "./storage";

/** How long a dropped table is retained by default: a week, as in Pegasus. */
const RESERVE_SECONDS = 7 * 24 * 3600;

export class Leader {
  private readonly since = Date.now();
  private writing: Promise<unknown> = Promise.resolve();
  private isAbortScheduled = false;
  private nextId = 1;

  constructor(
    private readonly config: Config,
    private readonly state: MetaState,
    private readonly storage: Storage,
    private readonly log: Log,
  ) {}

  /** Starts to repair partitions, every `[meta_server] lb_interval_ms` like the real server. */
  startRepairLoop(): void {
    const round = this.config.getNumber("meta_server", "lb_interval_ms", 10_000);
    setInterval(() => void this.repairAllPartitions(), round);
  }

  handleConfigSync({ node, stored }: Calls["config-sync"]["request"]): Reply<"config-sync"> {
    const unknown = stored.find((gpid) => this.state.partition(gpid) === undefined);
    if (unknown !== undefined) this.abortOnUnknownReplica(unknown, node.name);
    const partitions = [...this.state.apps.values()].flatMap((app) => app.partitions);
    return {
      err: "ERR_OK",
      partitions: partitions.filter((partition) =>
        listPartitionMembers(partition).some(({ name }) => name === node.name),
      ),
      apps: [...this.state.apps.values()].map(({ partitions: _, ...app }) => app),
    };
  }

  async updatePartitionConfig({
    gpid,
    ballot,
    type,
    node,
  }: Calls["update-config"]["request"]): Promise<Reply<"update-config">> {
    const written = await this.runSerialized(async () => {
      const partition = this.state.partition(gpid);
      if (partition === undefined) return { err: "ERR_OBJECT_NOT_FOUND" as const };
      if (!this.state.isLevelAtLeast("freezed")) return { err: "ERR_STATE_FREEZED" as const };
      if (partition.ballot !== ballot) return { err: "ERR_INVALID_VERSION" as const };
      const config = reconfigurePartition(partition, type, node);
      await this.savePartition(config);
      return { err: "ERR_OK" as const, config };
    });
    return written;
  }

  setMetaLevel({ level }: Calls["control-meta"]["request"]): Reply<"control-meta"> {
    if (!LEVELS.includes(level)) return { err: "ERR_INVALID_PARAMETERS" };
    return { err: "ERR_OK", oldLevel: this.state.setLevel(level) };
  }

  createApp({
    name,
    partitions,
    replicas,
    envs,
  }: Calls["create-app"]["request"]): Promise<Reply<"create-app">> {
    return this.runSerialized(async () => {
      if (["stopped", "blind", "freezed"].includes(this.state.level)) return { err: "ERR_STATE_FREEZED" };
      if (this.state.findAppByName(name) !== undefined) return { err: "ERR_APP_EXIST" };
      const id = Math.max(0, ...this.state.apps.keys()) + 1;
      const app = buildNewApp(id, { name, partitions, replicas, initPartitions: partitions, envs });
      await this.storage.createApp(app);
      this.state.apps.set(id, app);
      setImmediate(() => void this.repairAppPartitions(app));
      return { err: "ERR_OK", appId: id };
    });
  }

  /** Marks a table as dropped. As in the real server, this is allowed even at the meta level `blind`. */
  dropApp({ name, reserveSeconds }: Calls["drop-app"]["request"]): Promise<Reply<"drop-app">> {
    const now = Math.floor(Date.now() / 1000);
    return this.changeApp(name, (app) => ({
      ...app,
      status: "DROPPED",
      drop_second: now,
      expire_second: now + (reserveSeconds || RESERVE_SECONDS),
    }));
  }

  /** Sets and deletes a table's envs. Allowed even at the meta level `blind`. */
  setEnvs({ name, envs, deleted = [] }: Calls["set-envs"]["request"]): Promise<Reply<"set-envs">> {
    return this.changeApp(name, (app) => {
      const all = Object.entries({ ...app.envs, ...envs });
      return { ...app, envs: Object.fromEntries(all.filter(([key]) => !deleted.includes(key))) };
    });
  }

  /** Allowed even at the meta level `blind`, as in the real server. */
  renameApp({ name, newName }: Calls["rename-app"]["request"]): Promise<Reply<"rename-app">> {
    return this.changeApp(name, (app) => ({ ...app, app_name: newName }));
  }

  addBackupPolicyOrDuplication({
    kind,
    name,
    data,
  }: Calls["add-node-data"]["request"]): Promise<Reply<"add-node-data">> {
    return this.runSerialized(async () => {
      const id = Math.floor(Date.now() / 1000) + this.nextId++;
      if (kind === "backup") {
        await this.storage.addBackupPolicy(name, data);
        return { err: "ERR_OK", id };
      }
      const app = this.state.findAppByName(name);
      if (app === undefined) return { err: "ERR_APP_NOT_EXIST" };
      await this.storage.addDuplication(app.app_id, id, data);
      return { err: "ERR_OK", id };
    });
  }

  /** Removes dead primaries, then sends the next proposal for each partition. */
  async repairAllPartitions(): Promise<void> {
    for (const app of this.state.apps.values())
      if (app.status === "AVAILABLE") await this.repairAppPartitions(app);
  }

  /** Repairs the partitions sequentially, because each placement affects the load that the next placement considers. */
  private async repairAppPartitions(app: AppView): Promise<void> {
    for (const { pid } of app.partitions) await this.repairPartition(pid);
  }

  private async repairPartition(gpid: string): Promise<void> {
    await this.runSerialized(async () => {
      const partition = this.state.partition(gpid);
      if (partition?.primary === undefined || this.state.isAlive(partition.primary)) return;
      if (this.state.isLevelAtLeast("freezed"))
        await this.savePartition(reconfigurePartition(partition, "DOWNGRADE_TO_INACTIVE", partition.primary));
    });
    if (!["steady", "lively"].includes(this.state.level)) return;
    const partition = this.state.partition(gpid);
    const proposal = partition && chooseProposal(partition, this.state);
    if (partition && proposal) await sendProposal(proposal, partition, this.state, this.log);
  }

  private changeApp(name: string, change: (app: AppRecord) => AppRecord): Promise<{ err: ErrorCode }> {
    return this.runSerialized(async () => {
      const app = this.state.findAppByName(name);
      if (app === undefined) return { err: "ERR_APP_NOT_EXIST" };
      const changed = change(app);
      await this.storage.saveApp(changed);
      this.state.apps.set(app.app_id, { ...changed, partitions: app.partitions });
      return { err: "ERR_OK" };
    });
  }

  private async savePartition(partition: PartitionRecord): Promise<void> {
    await this.storage.savePartition(partition);
    this.state.setPartition(partition);
  }

  private runSerialized<T>(work: () => Promise<T>): Promise<T> {
    const turn = this.writing.then(work);
    this.writing = turn.catch(() => undefined);
    return turn;
  }

  /**
   * Schedules a fatal exit, as the real meta server does when a replica server reports an unknown partition. The
   * default delay of 12 s after the leader's start was measured on a real cluster.
   */
  private abortOnUnknownReplica(gpid: string, node: string): void {
    if (this.isAbortScheduled) return;
    this.isAbortScheduled = true;
    const after = this.config.getNumber("stand_in", "unknown_replica_fatal_ms", 12_000);
    const where = "on_config_sync()";
    const what = `gpid(${gpid}) on node(${node}) is not exist on meta server, administrator should check consistency of meta data`;
    setTimeout(() => this.log.fatal(where, what), Math.max(0, this.since + after - Date.now()));
  }
}
