/**
 * Inspects and moves the lab's Pegasus cluster, without Pulumi and without the provider's own readers.
 *
 * The cluster's state is read through the fake servers' own protocol. Restarts of replica servers are detected from
 * their process ids and start times.
 */
import { get } from "node:http";
import { text } from "node:stream/consumers";
import type { MigrationArgs } from "../../../core/migration/state/args";
import {
  formatLabConnectString,
  PEGASUS_META_PORT,
  filterByRole,
  type HostSpec,
  type Scenario,
} from "../../lab/layout";
import {
  formatMetaServerList,
  PEGASUS_CONFIG,
  PEGASUS_RUN,
  PEGASUS_SERVICE,
  waitForHealthyPegasus,
  queryClusterView,
} from "../../lab/pegasus-hosts";
import type { Release } from "../../lab/pegasus/server/config";
import { callServer } from "../../lab/pegasus/server/protocol";
import type { Arguments } from "../../lab/arguments";
import type { Lab } from "../../lab/lab";
import { Scene } from "./scene";

export type PegasusMethod = "copy" | "recover";
type Consumer = Record<string, unknown>;

/** The state of a cluster, which a move must not change. */
export interface PegasusClusterState {
  /** One line for each table, in the format `id name status partitions/replicas envs`. */
  readonly tables: readonly string[];
  readonly nodes: readonly string[];
  readonly level: string;
  readonly root: string;
  /** The process of each replica server, and when it was started. */
  readonly replicaServers: readonly string[];
}

/** Inspects and controls the Pegasus cluster of a lab. Used both with and without Pulumi. */
export class PegasusCluster {
  constructor(readonly lab: Lab) {}

  get metas(): HostSpec[] {
    return filterByRole(this.lab.specs, "pegasus-meta");
  }

  get replicaServers(): HostSpec[] {
    return filterByRole(this.lab.specs, "pegasus-replica");
  }

  /** Waits until every partition is healthy, and returns the state of the cluster. */
  async readStateOnceHealthy(): Promise<PegasusClusterState> {
    await waitForHealthyPegasus(this.metas);
    const { view } = await queryClusterView(this.metas);
    if (!view) throw new Error("no meta leads");
    return {
      tables: view.apps.map(
        (app) =>
          `${app.app_id} ${app.app_name} ${app.status} ${app.partition_count}/${app.max_replica_count} ${JSON.stringify(app.envs)}`,
      ),
      nodes: view.nodes.map((node) => `${node.name} ${node.alive ? "ALIVE" : "UNALIVE"}`),
      level: view.level,
      root: view.zookeeperRoot,
      replicaServers: await Promise.all(
        this.replicaServers.map(({ name }) => this.readServerPidAndStartTime(name)),
      ),
    };
  }

  /** Returns the pid and start time of the host's Pegasus server, both of which change on a restart. */
  readServerPidAndStartTime(host: string): Promise<string> {
    return this.runOnHost(
      host,
      'pid=$(cat /run/pegasus.pid) && echo "$(hostname) $pid $(cut -d" " -f22 "/proc/$pid/stat")"',
    );
  }

  /** The `hosts_list` that each meta server has loaded, in the order of the meta servers. */
  readLoadedHostsLists(): Promise<string[]> {
    return Promise.all(this.metas.map(({ address }) => fetchLoadedHostsList(address)));
  }

  getConnectString(side: "old" | "new"): string {
    return formatLabConnectString(
      side === "old" ? this.lab.oldEnsemble : filterByRole(this.lab.specs, "new-zookeeper"),
    );
  }

  /** SHA-256 of each meta's config.ini. */
  hashMetaConfigs(): Promise<string[]> {
    return Promise.all(this.metas.map(({ name }) => this.runOnHost(name, `sha256sum ${PEGASUS_CONFIG}`)));
  }

  /**
   * Runs a Pegasus shell command and returns its output. The shell is given only the leading meta server, because it
   * might otherwise pick a stopped server.
   */
  async runPegasusShell(command: string): Promise<string> {
    const { primary } = await this.findMetaRoles();
    const leading = formatMetaServerList(this.metas.filter(({ name }) => name === primary));
    return this.runOnHost(primary, `echo "$1" | ${PEGASUS_RUN} shell --cluster ${leading} 2>&1`, command);
  }

  /**
   * Sets how long replica servers serve without a meta server, and how long meta servers wait for a replica server.
   * Restarts all servers.
   */
  async setLeaseAndRestart(seconds: number): Promise<void> {
    const edit = `sed -i -E 's/fd_lease_seconds = .*/fd_lease_seconds = ${seconds}/; s/fd_grace_seconds = .*/fd_grace_seconds = ${seconds + 1}/' ${PEGASUS_CONFIG}`;
    await Promise.all(
      [...this.metas, ...this.replicaServers].map(({ name }) =>
        this.runOnHost(name, `${edit}; ${PEGASUS_SERVICE} stop; ${PEGASUS_SERVICE} start`),
      ),
    );
  }

  /** Makes the fake servers behave like the given release, with HTTP enabled or not. Restarts all servers. */
  async setReleaseAndRestart(release: Release, { http }: { readonly http: boolean }): Promise<void> {
    const edit = `sed -i '/^release = /,$d' ${PEGASUS_CONFIG}; printf 'release = ${release}\\n[http]\\nenable_http_server = ${http}\\n' >>${PEGASUS_CONFIG}`;
    await Promise.all(
      [...this.metas, ...this.replicaServers].map(({ name }) =>
        this.runOnHost(name, `${edit}; ${PEGASUS_SERVICE} stop; ${PEGASUS_SERVICE} start`),
      ),
    );
  }

  /** Returns the stdout of all meta servers since the lab's first boot, which includes any crash. */
  async readMetaOutput(): Promise<string> {
    const logs = await Promise.all(
      this.metas.map(({ name }) => this.runOnHost(name, "cat /pegasus/bin/stdout.log")),
    );
    return logs.join("\n");
  }

  startOrStopServer(host: string, verb: "start" | "stop"): Promise<string> {
    return this.runOnHost(host, `${PEGASUS_SERVICE} ${verb}`);
  }

  /** Returns the host names of the primary and the backup meta server. */
  async findMetaRoles(): Promise<{ primary: string; backup: string }> {
    const { view } = await queryClusterView(this.metas);
    const [leads = ""] = (view?.primaryMetaServer ?? "").split(":");
    // Maps an address to its host name, because Pegasus before 2.6 reports the primary by address.
    const primary = this.metas.find(({ address }) => address === leads)?.name ?? leads;
    const backup = this.metas.find(({ name }) => name !== primary)?.name ?? "";
    return { primary, backup };
  }

  /** Expects a healthy cluster whose state equals `before` and whose meta servers all use the given ensemble. */
  async expectHealthyOnEnsemble(side: "old" | "new", before: PegasusClusterState): Promise<void> {
    expect(await this.readStateOnceHealthy()).toEqual(before);
    const wanted = this.getConnectString(side);
    expect(await this.readLoadedHostsLists()).toEqual([wanted, wanted]);
  }

  private async runOnHost(host: string, script: string, ...args: string[]): Promise<string> {
    const { code, stdout, stderr } = await this.lab.host(host).exec(["sh", "-c", script, "sh", ...args]);
    if (code !== 0) throw new Error(`${host}: ${script}: exit code ${code}: ${stderr}`);
    return stdout.trim();
  }
}

/** A {@link PegasusCluster} that is moved without Pulumi. */
export class PegasusScene extends PegasusCluster {
  private constructor(readonly scene: Scene) {
    super(scene.lab);
  }

  /** Boots a healthy lab and installs the target. */
  static async open(scenario: Scenario = "pegasus"): Promise<PegasusScene> {
    return new PegasusScene(await Scene.open(scenario));
  }

  reset(): Promise<void> {
    return this.scene.reset();
  }

  close(): Promise<void> {
    return this.scene.close();
  }

  /** Builds migration arguments with Pegasus as the consumer, using `method` and the strategy that it requires. */
  buildArgs(
    method: PegasusMethod | "rolling",
    change: (consumer: Consumer, input: Arguments) => void = () => undefined,
  ): MigrationArgs {
    return this.scene.buildArgs((input) => {
      const consumer = (input["lab consumers"] as Arguments["consumers"])["pegasus"] ?? {};
      consumer["method"] = method;
      if (method === "recover") input["strategy"] = { kind: "none" };
      if (method === "rolling") input["strategy"] = "auto";
      input.consumers["pegasus"] = consumer;
      change(consumer, input);
    });
  }
}

/** Parses from a run's output how long the recovery stopped reads and writes. Undefined if the output does not say. */
export function parseOutageMs(output: string): number | undefined {
  const seconds = /reads and writes were stopped for (\S+) s at most.* then for (\S+) s/
    .exec(output)
    ?.slice(1);
  return seconds && seconds.reduce((sum, duration) => sum + Number(duration) * 1000, 0);
}

async function fetchLoadedHostsList(address: string): Promise<string> {
  const { err, hostsList } = await callServer(`${address}:${PEGASUS_META_PORT}`, "loaded", {});
  if (hostsList === undefined) throw new Error(`${address}: ${err}`);
  return hostsList;
}

export function httpGetFromMetaServer(address: string, path: string): Promise<string> {
  return new Promise((resolve, reject) => {
    get(`http://${address}:${PEGASUS_META_PORT}${path}`, { agent: false, timeout: 3_000 }, (reply) => {
      text(reply).then(resolve, reject);
    }).on("error", reject);
  });
}
