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
import { commonCalls, STARTED } from "../server/common-calls";
import { versionOf } from "../server/config";
import { serve } from "../server/http-server";
import type { StandInProcess } from "../server/process";
import { call } from "../server/protocol";
import { Replicas } from "./replicas";
import { ReplicaStore } from "./store";

export class ReplicaServer {
  private readonly metas: readonly string[];
  private readonly replicas: Replicas;
  private master: string | undefined;
  private connectedTo: number | undefined;
  private lastAcknowledged = 0;

  constructor(private readonly process: StandInProcess) {
    const { config, log, self } = process;
    this.metas = config.list("meta_server", "server_list");
    this.master = this.metas[0];
    const store = new ReplicaStore(config.text("core", "data_dir", "./data"));
    this.replicas = new Replicas(self, this.metas, store, log);
  }

  async run(): Promise<void> {
    const { config } = this.process;
    const { replicas } = this;
    await serve(this.process, commonCalls(config), () => ({
      info: () => ({ err: "ERR_OK", version: versionOf(config.release), started: STARTED }),
      "query-replicas": () => ({ err: "ERR_OK", replicas: replicas.stored }),
      proposal: (request) => replicas.proposal(request),
      learn: (request) => replicas.learn(request),
      "group-check": (request) => replicas.groupCheck(request),
      prepare: (request) => replicas.prepare(request),
      read: (request) => replicas.read(request),
      write: (request) => replicas.write(request),
    }));
    setInterval(() => this.checkLease(), this.seconds("fd_check_interval_seconds", 2));
    setInterval(
      () => void this.configSync(),
      config.number("replication", "config_sync_interval_ms", 30_000),
    );
    for (;;) await pause(await this.beacon());
  }

  /**
   * @returns milliseconds until the next beacon. Modelled on Pegasus
   * `slave_failure_detector_with_multimaster::end_ping`.
   */
  private async beacon(): Promise<number> {
    const { config, log, self } = this.process;
    const interval = this.seconds("fd_beacon_interval_seconds", 3);
    const { master } = this;
    if (master === undefined) return interval;
    this.checkLease();
    const sent = Date.now();
    const until = (ms: number) => Math.max(0, sent + ms - Date.now());
    const timeoutMs = Math.round((interval * 2) / 3);
    // On a busy machine, a process that runs may need longer to answer than the lab's short timeout.
    const reply = await call(master, "beacon", { node: self }, Math.max(timeoutMs, 2000));
    if (reply.err !== "ERR_OK") {
      // A stopped meta costs the whole timeout, although the connection is refused at once.
      const isStopped = reply.err === "ERR_NETWORK_FAILURE";
      if (isStopped) await pause(until(timeoutMs));
      const err = isStopped ? "ERR_TIMEOUT" : reply.err;
      log.error(
        "end_ping_internal()",
        `ping master(${master}) failed, timeout_ms = ${timeoutMs}, err = ${err}`,
      );
    }
    if (reply.err !== "ERR_OK" || !reply.isMaster) {
      const named = reply.primary !== undefined && reply.primary !== "" && reply.primary !== master;
      this.master = named ? reply.primary : this.after(master);
      return named ? 0 : config.number("stand_in", "next_meta_after_ms", 1000);
    }
    // If this process got no CPU time for longer than its lease, the first reply must not renew the lease.
    this.checkLease();
    this.lastAcknowledged = sent;
    if (this.connectedTo !== reply.leaderSince) {
      this.connectedTo = reply.leaderSince;
      void this.configSync();
    }
    return until(interval);
  }

  private checkLease(): void {
    if (this.connectedTo === undefined) return;
    // Give up the lease early if it would expire before the next check, as `failure_detector::check_all_records` does.
    const next = Date.now() + this.seconds("fd_check_interval_seconds", 2);
    if (next - this.lastAcknowledged <= this.seconds("fd_lease_seconds", 20)) return;
    this.process.log.error("check_all_records()", `master ${this.master} disconnected`);
    this.connectedTo = undefined;
    this.replicas.deactivate();
  }

  /** Has no effect while the metas wait for recovery. The next sync comes one interval later. */
  private async configSync(): Promise<void> {
    if (this.master === undefined || this.connectedTo === undefined) return;
    const stored = this.replicas.stored.map(({ gpid }) => gpid);
    const reply = await call(this.master, "config-sync", { node: this.process.self, stored });
    if (reply.err === "ERR_OK") await this.replicas.applyConfigs(reply.partitions ?? [], reply.apps ?? []);
  }

  private after(meta: string): string | undefined {
    return this.metas[(this.metas.indexOf(meta) + 1) % this.metas.length];
  }

  private seconds(key: string, fallback: number): number {
    return this.process.config.number("replication", key, fallback) * 1000;
  }
}
