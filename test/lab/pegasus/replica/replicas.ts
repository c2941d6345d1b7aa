/**
 * The replicas of one server, and what can happen to each: proposals, learning, config syncs, the end of the lease.
 *
 * This file shows why the published procedure waits 30 seconds. A replica that is still PRIMARY or SECONDARY in the old
 * metadata does not act on metadata that was rebuilt meanwhile. A secondary ignores what is asked of a primary. A
 * primary ends its whole process if its members differ from those of the proposal. Only replicas that became INACTIVE,
 * because the lease expired, take over the new metadata.
 */
import type { Log } from "../server/log";
import {
  type Calls,
  type ChangeType,
  type Reply,
  type StoredReplica,
  type WriteRequest,
  callServer,
  callLeader,
} from "../server/protocol";
import type { AppRecord, Node, PartitionRecord } from "../server/records";
import type { ReplicaStore } from "./store";

type Status = "PS_INACTIVE" | "PS_POTENTIAL_SECONDARY" | "PS_SECONDARY" | "PS_PRIMARY";

interface Replica {
  stored: StoredReplica;
  status: Status;
  /** The partition's primary and secondaries, as last seen by this replica. */
  config: PartitionRecord | undefined;
  /** The table's envs from the last config sync. Until the first sync, the envs in the stored record apply. */
  envs?: AppRecord["envs"];
}

export class Replicas {
  private readonly replicas = new Map<string, Replica>();
  private readonly queues = new Map<string, Promise<unknown>>();

  constructor(
    private readonly self: Node,
    private readonly metas: readonly string[],
    private readonly store: ReplicaStore,
    private readonly log: Log,
  ) {
    for (const stored of store.load()) {
      this.replicas.set(stored.gpid, { stored, status: "PS_INACTIVE", config: undefined });
    }
  }

  get stored(): readonly StoredReplica[] {
    return [...this.replicas.values()].map((replica) => replica.stored);
  }

  /** Called when the lease expires: all replicas stop serving and discard their membership. */
  deactivateAll(): void {
    for (const replica of this.replicas.values()) {
      this.setStatus(replica, "PS_INACTIVE");
      replica.config = undefined;
    }
  }

  /**
   * Handles a configuration sync from the meta, like `replica::on_config_sync`:
   * - An inactive replica adopts the meta's configuration of its partition.
   * - Every replica starts to obey its table's current envs, but keeps its original envs in its record.
   * - Every replica stores its table's current name.
   */
  async applyConfigs(partitions: readonly PartitionRecord[], apps: readonly AppRecord[]): Promise<void> {
    const byId = new Map(apps.map((app) => [app.app_id, app]));
    for (const config of partitions) {
      await this.runSerialized(config.pid, async () => {
        const replica = this.replicas.get(config.pid);
        if (replica === undefined)
          return void (await this.requestConfigUpdate(config, "DOWNGRADE_TO_INACTIVE", this.self));
        const { app } = replica.stored;
        const { envs, app_name } = byId.get(app.app_id) ?? app;
        replica.envs = envs;
        if (app_name !== app.app_name) {
          replica.stored = { ...replica.stored, app: { ...app, app_name } };
          this.store.save(replica.stored);
        }
        const active = replica.status === "PS_PRIMARY" || replica.status === "PS_SECONDARY";
        if (!active && config.ballot >= replica.stored.ballot) this.adoptConfig(replica, config);
      });
    }
  }

  handleProposal({ type, node, app, config }: Calls["proposal"]["request"]): Promise<Reply<"proposal">> {
    return this.runSerialized(config.pid, async () => {
      this.log.info(
        "on_config_proposal()",
        `${config.pid}@${this.self.name}: received config proposal CT_${type} for ${node.name}`,
      );
      const known = this.replicas.get(config.pid);
      if (known !== undefined && config.ballot < known.stored.ballot) return { err: "ERR_OK" };
      if (type === "ASSIGN_PRIMARY" || type === "UPGRADE_TO_PRIMARY") {
        if (node.name !== this.self.name)
          this.log.fatal("assign_primary()", `${node.name} vs ${this.self.name}`);
        const replica = known ?? (config.ballot === 0 ? this.createReplica(app, config) : undefined);
        if (replica !== undefined) await this.becomePrimary(type, replica, config);
      } else if (known !== undefined) await this.changeMembers(type, known, node, app, config);
      return { err: "ERR_OK" };
    });
  }

  /** Handles a primary's request to add a replica on this server. */
  handleLearnRequest({ app, config, of }: Calls["learn"]["request"]): Promise<Reply<"learn">> {
    return this.runSerialized(config.pid, async () => {
      const replica = this.replicas.get(config.pid) ?? this.createReplica(app, config);
      if (replica.status === "PS_PRIMARY" || replica.status === "PS_SECONDARY")
        return { err: "ERR_INVALID_STATE" };
      this.setStatus(replica, "PS_POTENTIAL_SECONDARY");
      replica.stored = { ...replica.stored, decree: of.decree, records: of.records };
      return { err: "ERR_OK" };
    });
  }

  /** Handles a primary's announcement of the partition's current members. */
  handleGroupCheck({ config }: Calls["group-check"]["request"]): Promise<Reply<"group-check">> {
    return this.runSerialized(config.pid, async () => {
      const replica = this.replicas.get(config.pid);
      const mayFollow = replica?.status === "PS_SECONDARY" || replica?.status === "PS_POTENTIAL_SECONDARY";
      if (replica !== undefined && mayFollow && config.ballot >= replica.stored.ballot)
        this.adoptConfig(replica, config);
      return { err: "ERR_OK" };
    });
  }

  read({ gpid, key }: Calls["read"]["request"]): Reply<"read"> {
    const replica = this.replicas.get(gpid);
    if (replica?.status !== "PS_PRIMARY" || isDenied(replica, "read")) return { err: "ERR_INVALID_STATE" };
    return { err: "ERR_OK", value: replica.stored.records[key] };
  }

  /** Acknowledges a client's write once every member of the partition has stored it. */
  write(written: WriteRequest): Promise<Reply<"write">> {
    return this.runSerialized(written.gpid, async () => {
      const replica = this.replicas.get(written.gpid);
      if (replica?.status !== "PS_PRIMARY") return { err: "ERR_INVALID_STATE" };
      if (isDenied(replica, "write")) return { err: "ERR_INVALID_STATE" };
      const secondaries = replica.config?.secondaries ?? [];
      // Pegasus ships `mutation_2pc_min_replica_count = 2`.
      if (secondaries.length === 0 && replica.stored.app.max_replica_count > 1)
        return { err: "ERR_NOT_ENOUGH_MEMBER" };
      const replies = await Promise.all(secondaries.map(({ name }) => callServer(name, "prepare", written)));
      const refused = replies.find(({ err }) => err !== "ERR_OK");
      if (refused) return { err: refused.err };
      this.storeWrite(replica, written);
      return { err: "ERR_OK" };
    });
  }

  /** Stores a client's write that the primary forwarded to this secondary. */
  storeReplicatedWrite(written: WriteRequest): Promise<Reply<"prepare">> {
    return this.runSerialized(written.gpid, async () => {
      const replica = this.replicas.get(written.gpid);
      if (replica?.status !== "PS_SECONDARY") return { err: "ERR_INVALID_STATE" };
      this.storeWrite(replica, written);
      return { err: "ERR_OK" };
    });
  }

  private storeWrite(replica: Replica, { key, value }: WriteRequest): void {
    const { records, decree } = replica.stored;
    replica.stored = { ...replica.stored, decree: decree + 1, records: { ...records, [key]: value } };
    this.store.save(replica.stored);
  }

  private async becomePrimary(type: ChangeType, replica: Replica, config: PartitionRecord): Promise<void> {
    const wanted = type === "ASSIGN_PRIMARY" ? "PS_INACTIVE" : "PS_SECONDARY";
    if (replica.status !== wanted) return this.logIgnoredProposal(type, config.pid, replica.status);
    const agreed = await this.requestConfigUpdate(config, type, this.self);
    if (agreed === undefined) return;
    this.adoptConfig(replica, agreed);
    await this.notifySecondaries(agreed);
  }

  private async changeMembers(
    type: ChangeType,
    replica: Replica,
    node: Node,
    app: AppRecord,
    config: PartitionRecord,
  ): Promise<void> {
    if (replica.status !== "PS_PRIMARY") return this.logIgnoredProposal(type, config.pid, replica.status);
    // Catch up if the proposal has a newer ballot: the meta stored this primary's last change, but its reply was lost.
    if (config.ballot > replica.stored.ballot) this.adoptConfig(replica, config);
    if (joinSortedNames(config.secondaries) !== joinSortedNames(replica.config?.secondaries ?? [])) {
      this.log.fatal(
        "add_potential_secondary()",
        "[proposal.config.hp_secondaries == _primary_states.pc.hp_secondaries]",
      );
    }
    if (type === "ADD_SECONDARY") {
      const learned = await callServer(node.name, "learn", { app, config, of: replica.stored });
      if (learned.err !== "ERR_OK")
        return this.logIgnoredProposal(type, config.pid, `${node.name}: ${learned.err}`);
    }
    const agreed = await this.requestConfigUpdate(config, type, node);
    if (agreed === undefined) return;
    this.adoptConfig(replica, agreed);
    await this.notifySecondaries(agreed);
  }

  /** Asks the meta to write the change. Undefined if it refuses, for example because its level is `blind`. */
  private async requestConfigUpdate(
    config: PartitionRecord,
    type: ChangeType,
    node: Node,
  ): Promise<PartitionRecord | undefined> {
    const reply = await callLeader(this.metas, "update-config", {
      gpid: config.pid,
      ballot: config.ballot,
      type,
      node,
    });
    if (reply.err !== "ERR_OK")
      this.log.warn("update_configuration()", `${config.pid}: ${type} answered ${reply.err}`);
    return reply.err === "ERR_OK" ? reply.config : undefined;
  }

  private async notifySecondaries(config: PartitionRecord): Promise<void> {
    await Promise.all(config.secondaries.map((node) => callServer(node.name, "group-check", { config })));
  }

  private adoptConfig(replica: Replica, config: PartitionRecord): void {
    const isPrimary = config.primary?.name === this.self.name;
    const isSecondary = config.secondaries.some(({ name }) => name === this.self.name);
    this.setStatus(replica, isPrimary ? "PS_PRIMARY" : isSecondary ? "PS_SECONDARY" : "PS_INACTIVE");
    replica.config = config;
    replica.stored = { ...replica.stored, ballot: config.ballot };
    this.store.save(replica.stored);
  }

  private setStatus(replica: Replica, status: Status): void {
    if (replica.status === status) return;
    const { gpid } = replica.stored;
    this.log.info(
      "update_local_configuration()",
      `[${gpid}@${this.self.name}] status change ${replica.status} @ ${status}`,
    );
    replica.status = status;
  }

  private createReplica(app: AppRecord, config: PartitionRecord): Replica {
    this.abortOnDefaultTtl(app.envs);
    const { pid: gpid, ballot, last_committed_decree: decree } = config;
    const stored = { gpid, app, ballot, decree, records: {} };
    const replica: Replica = { stored, status: "PS_INACTIVE", config: undefined };
    this.replicas.set(config.pid, replica);
    this.store.save(stored);
    return replica;
  }

  /**
   * Imitates a bug of 2.6.0-SNAPSHOT, where creating a table with the env `default_ttl` crashed every replica server.
   */
  private abortOnDefaultTtl(envs: AppRecord["envs"]): void {
    if ("default_ttl" in envs) this.log.fatal("update_app_envs()", "a table with the env default_ttl");
  }

  private logIgnoredProposal(type: ChangeType, gpid: string, state: string): void {
    this.log.warn(
      "on_config_proposal()",
      `[${gpid}@${this.self.name}] ignore ${type} proposal for invalid state, state = ${state}`,
    );
  }

  /**
   * Serializes the operations on each replica, because a proposal may arrive before the previous proposal is answered.
   */
  private runSerialized<T>(gpid: string, work: () => Promise<T>): Promise<T> {
    const turn = (this.queues.get(gpid) ?? Promise.resolve()).then(work);
    this.queues.set(
      gpid,
      turn.catch(() => undefined),
    );
    return turn;
  }
}

function isDenied({ envs, stored }: Replica, request: "read" | "write"): boolean {
  const denied = (envs ?? stored.app.envs)["replica.deny_client_request"] ?? "";
  return denied.endsWith(`*${request}`) || denied.endsWith("*all");
}

function joinSortedNames(nodes: readonly Node[]): string {
  return nodes
    .map(({ name }) => name)
    .sort()
    .join(",");
}
