/**
 * The life cycle of a stand-in meta server.
 *
 * Its phases are `starting`, `following`, `loading`, `waiting` (for `recover`), `recovering` and `leading`. While it is
 * `starting`, it has no ZooKeeper yet, and a GET of `/meta/*` ends the process with 139, like the real server. It also
 * ends by itself whenever the real server does: if ZooKeeper is unreachable, if there are tables where recovery
 * expected none, if a replica is unknown, or if the session is lost.
 */
import { setTimeout as pause } from "node:timers/promises";
import type { Calls, ClusterView, Reply } from "../server/protocol";
import type { HttpResult, RpcHandlers } from "../server/http-server";
import { startHttpServer } from "../server/http-server";
import { createCommonHttpHandler, PROCESS_START_TIME } from "../server/common-calls";
import { getStandInVersion } from "../server/config";
import type { StandInProcess } from "../server/process";
import type { Node } from "../server/records";
import { Election } from "./election";
import { findMetaHttpHandler } from "./http-calls";
import { Leader } from "./leader";
import { buildNewApp } from "./new-app";
import { recoverFromReplicaServers } from "./recovery";
import { buildFollowerHandlers, buildLeaderHandlers, buildAwaitingRecoveryHandlers } from "./rpc";
import { MetaState } from "./state";
import { Storage } from "./storage";
import { MetaSession } from "./zookeeper";

type Phase = "starting" | "following" | "loading" | "waiting" | "recovering" | "leading";

export class MetaServer {
  private phase: Phase = "starting";
  private election: Election | undefined;
  private leader: Leader | undefined;
  private storage: Storage | undefined;
  private leaderSince = 0;
  private readonly state: MetaState;

  constructor(private readonly process: StandInProcess) {
    this.state = new MetaState(process.config);
  }

  async run(): Promise<void> {
    const { config, log, self } = this.process;
    const hostsList = config.text("zookeeper", "hosts_list", "");
    const common = createCommonHttpHandler(config);
    await startHttpServer(
      this.process,
      (path, query) => common(path, query) ?? this.handleMetaGet(path, query),
      () => ({ ...this.buildRpcHandlers(), loaded: () => ({ err: "ERR_OK", hostsList }) }),
    );

    await pause(config.getNumber("stand_in", "slow_start_ms", 0));
    const timeoutMs = config.getNumber("zookeeper", "timeout_ms", 30_000);
    const session = await MetaSession.open(hostsList, timeoutMs, () => this.exitOnSessionLoss());
    if (session === undefined) {
      log.error("remote_storage_initialize()", "init meta_state_service failed, err = ERR_TIMEOUT");
      log.error("start()", "init remote storage failed, err = ERR_TIMEOUT");
      return log.fatal("start()", "ERR_TIMEOUT vs ERR_OK");
    }
    const root = config.text("meta_server", "cluster_root", "/");
    this.storage = new Storage(session, root, config.release);
    await this.awaitOrAbort("ensure root", this.storage.ensureRoot());
    log.info("remote_storage_initialize()", `init meta_state_service succeed, cluster_root = ${root}`);

    const lockRoot = config.text("meta_server", "distributed_lock_service_parameters", root);
    this.election = new Election(session, lockRoot, self.name, log);
    this.phase = "following";
    await this.awaitOrAbort(
      "enter election",
      this.election.joinElection(() => void this.assumeLeadership()),
    );
    setInterval(
      () => this.state.markDeadNodes(this.getGraceMs()),
      this.readDurationMs("fd_check_interval_seconds", 2),
    );
  }

  private async assumeLeadership(): Promise<void> {
    const { config, log, self } = this.process;
    const { storage } = this;
    if (storage === undefined) return;
    log.info(
      "start()",
      `${self.name}(${self.ip}) got the primary lock, start to recover server state from remote storage`,
    );
    this.phase = "loading";
    this.leaderSince = Date.now();
    const recover = config.getBoolean("meta_server", "recover_from_replica_server", false);
    const apps = await this.awaitOrAbort("load", storage.loadApps());
    if (apps !== undefined && recover) {
      const expected = "[meta_server].recover_from_replica_server = true";
      return log.fatal("initialize_data_structure()", `find apps from remote storage, but ${expected}`);
    }
    if (apps === undefined && recover) {
      log.info(
        "start()",
        "can't find apps from remote storage, administrator should recover this cluster manually later",
      );
      this.phase = "waiting";
      return;
    }
    const loaded = apps ?? this.buildDefaultApps();
    if (apps === undefined) {
      log.info(
        "initialize_data_structure()",
        "can't find apps from remote storage, start to initialize default apps",
      );
      await this.awaitOrAbort("initialise", storage.writeInitialApps(loaded));
    }
    this.state.load(loaded);
    await this.startLeading(storage);
  }

  private async startLeading(storage: Storage): Promise<void> {
    await this.awaitOrAbort("service roots", storage.ensureBackupAndBulkLoadRoots());
    this.leader = new Leader(this.process.config, this.state, storage, this.process.log);
    this.phase = "leading";
    this.leader.startRepairLoop();
    this.process.log.info("start()", "start meta_service succeed");
  }

  private async startRecovery(request: Calls["start-recovery"]["request"]): Promise<Reply<"start-recovery">> {
    const { storage } = this;
    if (this.phase !== "waiting" || storage === undefined)
      return { err: "ERR_SERVICE_ALREADY_RUNNING", hint: "" };
    this.phase = "recovering";
    const resolveNode = (name: string): Node => {
      const known = this.state.nodes.find((node) => node.name === name);
      return { name, ip: known?.ip ?? name };
    };
    const rebuilt = await recoverFromReplicaServers(request, resolveNode, this.process.config.release);
    if (rebuilt.err !== "ERR_OK") {
      this.phase = "waiting";
      return { err: rebuilt.err, hint: rebuilt.hint };
    }
    await this.awaitOrAbort("write the recovered tables", storage.writeInitialApps(rebuilt.apps));
    this.state.load(rebuilt.apps);
    await this.startLeading(storage);
    return { err: "ERR_OK", hint: rebuilt.hint };
  }

  private buildDefaultApps() {
    const { config } = this.process;
    return config.listSectionsWithPrefix("meta_server.apps.").map((entries, index) => {
      const partitions = Number(entries.get("partition_count") ?? "4");
      const replicas = Number(entries.get("max_replica_count") ?? "3");
      const name = entries.get("app_name") ?? `app${index + 1}`;
      return buildNewApp(index + 1, { name, partitions, replicas, initPartitions: -1 });
    });
  }

  private handleMetaGet(path: string, query: URLSearchParams): HttpResult | undefined {
    const answer = findMetaHttpHandler(path, query);
    if (answer === undefined) return undefined;
    if (this.phase === "starting") {
      process.stdout.write("got signal id: 11\n");
      process.exit(139);
    }
    if (this.phase === "following") {
      query.sort();
      const asked = query.size > 0 ? `?${query.toString()}` : "";
      const leader = this.election?.leader ?? "invalid host_port";
      return { status: 307, body: "", location: `http://${leader}${path}${asked}` };
    }
    return answer(this.view());
  }

  private buildRpcHandlers(): RpcHandlers {
    if (this.phase === "starting" || this.phase === "loading") return {};
    const buildServerInfoReply = () => ({
      err: "ERR_OK" as const,
      version: getStandInVersion(this.process.config.release),
      started: PROCESS_START_TIME,
    });
    if (this.phase === "following")
      return { ...buildFollowerHandlers(() => this.election?.leader), info: buildServerInfoReply };
    const { leader } = this;
    return {
      ...(leader === undefined
        ? buildAwaitingRecoveryHandlers()
        : { ...buildLeaderHandlers(leader), view: () => this.buildViewReply() }),
      info: buildServerInfoReply,
      beacon: ({ node }) => {
        this.state.recordBeacon(node);
        return {
          err: "ERR_OK",
          isMaster: true,
          primary: this.process.self.name,
        };
      },
      "start-recovery": (request) => this.startRecovery(request),
    };
  }

  private buildViewReply(): Reply<"view"> {
    return { err: "ERR_OK", view: this.view() };
  }

  private view(): ClusterView {
    const { config, self } = this.process;
    return {
      release: config.release,
      metaServers: this.process.metas.join(","),
      primaryMetaServer: self.name,
      zookeeperHosts: config.text("zookeeper", "hosts_list", ""),
      zookeeperRoot: config.text("meta_server", "cluster_root", "/"),
      level: this.state.level,
      levelSet: this.state.levelSet,
      allReported:
        Date.now() - this.leaderSince > config.getNumber("stand_in", "all_reported_after_ms", 35_000),
      nodes: this.state.nodes,
      apps: [...this.state.apps.values()],
    };
  }

  private exitOnSessionLoss(): void {
    this.process.log.error("on_lock_expired()", `${this.process.self.name}: leader lock expired`);
    process.exit(0);
  }

  private getGraceMs(): number {
    return this.readDurationMs("fd_grace_seconds", 22);
  }

  private readDurationMs(key: string, fallback: number): number {
    return this.process.config.getNumber("replication", key, fallback) * 1000;
  }

  private async awaitOrAbort<T>(what: string, work: Promise<T>): Promise<T> {
    try {
      return await work;
    } catch (error) {
      return this.process.log.fatal(what, String(error));
    }
  }
}
