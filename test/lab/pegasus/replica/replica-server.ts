/**
 * A stand-in replica server: beacons to the leading meta, a lease, and the replicas on its disk.
 *
 * The lease (20 s) is shorter than the meta's grace period (22 s). So a server has always stopped serving before the
 * meta declares it dead. The lease counts from the last beacon that a leader acknowledged.
 *
 * While no meta answers, the server tries the metas in turn, as in the recording
 * `replica_beacons_meta_back_after_14s.txt`. So its lease can end although a meta leads again.
 */
import { setTimeout as pause } from "node:timers/promises";
import { createCommonHttpHandler, PROCESS_START_TIME } from "../server/common-calls";
import { getStandInVersion } from "../server/config";
import { startHttpServer } from "../server/http-server";
import type { StandInProcess } from "../server/process";
import { callServer } from "../server/protocol";
import { Replicas } from "./replicas";
import { ReplicaStore } from "./store";

export class ReplicaServer {
  private readonly metas: readonly string[];
  private readonly replicas: Replicas;
  private master: string | undefined;
  private isConnected = false;
  private lastAcknowledged = 0;

  constructor(private readonly process: StandInProcess) {
    const { config, log, self } = process;
    this.metas = config.getList("meta_server", "server_list");
    this.master = this.metas[0];
    const store = new ReplicaStore(config.text("core", "data_dir", "./data"));
    this.replicas = new Replicas(self, this.metas, store, log);
  }

  async run(): Promise<void> {
    const { config } = this.process;
    const { replicas } = this;
    await startHttpServer(this.process, createCommonHttpHandler(config), () => ({
      info: () => ({
        err: "ERR_OK",
        version: getStandInVersion(config.release),
        started: PROCESS_START_TIME,
        name: this.process.self.name,
      }),
      "query-replicas": () => ({ err: "ERR_OK", replicas: replicas.stored }),
      proposal: (request) => replicas.handleProposal(request),
      learn: (request) => replicas.handleLearnRequest(request),
      "group-check": (request) => replicas.handleGroupCheck(request),
      prepare: (request) => replicas.storeReplicatedWrite(request),
      read: (request) => replicas.read(request),
      write: (request) => replicas.write(request),
    }));
    setInterval(() => this.deactivateIfLeaseExpired(), this.readDurationMs("fd_check_interval_seconds", 2));
    setInterval(
      () => void this.syncConfig(),
      config.getNumber("replication", "config_sync_interval_ms", 30_000),
    );
    for (;;) await pause(await this.sendBeacon());
  }

  /**
   * @returns milliseconds until the next beacon. Modelled on Pegasus
   * `slave_failure_detector_with_multimaster::end_ping`.
   */
  private async sendBeacon(): Promise<number> {
    const { config, log, self } = this.process;
    const interval = this.readDurationMs("fd_beacon_interval_seconds", 3);
    const { master } = this;
    if (master === undefined) return interval;
    this.deactivateIfLeaseExpired();
    const sent = Date.now();
    const getRemainingMs = (ms: number) => Math.max(0, sent + ms - Date.now());
    const timeoutMs = Math.round((interval * 2) / 3);
    // Wait at least 2 s, because on a busy machine a healthy meta server may need longer than the lab's short timeout.
    const reply = await callServer(master, "beacon", { node: self }, Math.max(timeoutMs, 2000));
    if (reply.err !== "ERR_OK") {
      // Like the real server, treat a refused connection as a timeout, and wait for the whole timeout to pass.
      const isStopped = reply.err === "ERR_NETWORK_FAILURE";
      if (isStopped) await pause(getRemainingMs(timeoutMs));
      const err = isStopped ? "ERR_TIMEOUT" : reply.err;
      log.error(
        "end_ping_internal()",
        `ping master(${master}) failed, timeout_ms = ${timeoutMs}, err = ${err}`,
      );
    }
    if (reply.err !== "ERR_OK" || !reply.isMaster) {
      const named = reply.primary !== undefined && reply.primary !== "" && reply.primary !== master;
      this.master = named ? reply.primary : this.getNextMeta(master);
      return named ? 0 : config.getNumber("stand_in", "next_meta_after_ms", 1000);
    }
    // Check the lease before renewing it, in case it expired while this process was starved of CPU time.
    this.deactivateIfLeaseExpired();
    this.lastAcknowledged = sent;
    // Only a server that had lost its lease syncs at once (`replica_stub::on_meta_server_connected`). If that sync meets
    // a meta that waits for `recover`, the replicas stay inactive until the next periodic one.
    if (!this.isConnected) {
      this.isConnected = true;
      void this.syncConfig();
    }
    return getRemainingMs(interval);
  }

  private deactivateIfLeaseExpired(): void {
    if (!this.isConnected) return;
    // Give up the lease early if it would expire before the next check, as `failure_detector::check_all_records` does.
    const next = Date.now() + this.readDurationMs("fd_check_interval_seconds", 2);
    if (next - this.lastAcknowledged <= this.readDurationMs("fd_lease_seconds", 20)) return;
    this.process.log.error("check_all_records()", `master ${this.master} disconnected`);
    this.isConnected = false;
    this.replicas.deactivateAll();
  }

  /**
   * Fetches this server's partition configurations from the leading meta. On an error, such as while the meta waits for
   * recovery, nothing changes until the next periodic sync.
   */
  private async syncConfig(): Promise<void> {
    if (this.master === undefined || !this.isConnected) return;
    const stored = this.replicas.stored.map(({ gpid }) => gpid);
    const reply = await callServer(this.master, "config-sync", { node: this.process.self, stored });
    if (reply.err === "ERR_OK") await this.replicas.applyConfigs(reply.partitions ?? [], reply.apps ?? []);
  }

  private getNextMeta(meta: string): string | undefined {
    return this.metas[(this.metas.indexOf(meta) + 1) % this.metas.length];
  }

  private readDurationMs(key: string, fallback: number): number {
    return this.process.config.getNumber("replication", key, fallback) * 1000;
  }
}
