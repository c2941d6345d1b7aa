/**
 * The lab's Pegasus cluster. Tests move it without Pulumi, and look at it without the product's readers.
 *
 * The state of the cluster comes from the stand-in's own protocol, with one line for
 * each thing that must stay the same. The kernels of the hosts tell whether a replica server was restarted.
 */
import { get } from "node:http";
import { text } from "node:stream/consumers";
import type { MigrationArgs } from "../../../core/migration/state/args";
import { connectString, PEGASUS_META_PORT, withRole, type HostSpec, type Scenario } from "../../lab/layout";
import {
  metaList,
  PEGASUS_CONFIG,
  PEGASUS_RUN,
  PEGASUS_SERVICE,
  untilHealthy,
  view,
} from "../../lab/pegasus-hosts";
import type { Release } from "../../lab/pegasus/server/config";
import { call } from "../../lab/pegasus/server/protocol";
import type { Arguments } from "../../lab/arguments";
import type { Lab } from "../../lab/lab";
import { Scene } from "./scene";

export type Method = "copy" | "recover";
type Consumer = Record<string, unknown>;

/** The state of a cluster. It must be the same before and after a move. */
export interface ClusterLook {
  /** `id name status partitions/replicas envs`. */
  readonly tables: readonly string[];
  readonly nodes: readonly string[];
  readonly level: string;
  readonly root: string;
  /** The process of each replica server, and when it was started. */
  readonly replicaServers: readonly string[];
}

/** The cluster of a lab, whether Pulumi moves it or not. */
export class PegasusCluster {
  constructor(readonly lab: Lab) {}

  get metas(): HostSpec[] {
    return withRole(this.lab.specs, "pegasus-meta");
  }

  get replicaServers(): HostSpec[] {
    return withRole(this.lab.specs, "pegasus-replica");
  }

  /** Waits until every partition is healthy, and returns the state of the cluster. */
  async observe(): Promise<ClusterLook> {
    await untilHealthy(this.metas);
    const { view: seen } = await view(this.metas);
    if (!seen) throw new Error("no meta leads");
    return {
      tables: seen.apps.map(
        (app) =>
          `${app.app_id} ${app.app_name} ${app.status} ${app.partition_count}/${app.max_replica_count} ${JSON.stringify(app.envs)}`,
      ),
      nodes: seen.nodes.map((node) => `${node.name} ${node.alive ? "ALIVE" : "UNALIVE"}`),
      level: seen.level,
      root: seen.zookeeperRoot,
      replicaServers: await Promise.all(this.replicaServers.map(({ name }) => this.processOn(name))),
    };
  }

  /** The process of the host's Pegasus server, and when it was started. A restart changes both. */
  processOn(host: string): Promise<string> {
    return this.on(
      host,
      'pid=$(cat /run/pegasus.pid) && echo "$(hostname) $pid $(cut -d" " -f22 "/proc/$pid/stat")"',
    );
  }

  /** The `hosts_list` that each meta server has loaded, in the order of the meta servers. */
  hostsLists(): Promise<string[]> {
    return Promise.all(this.metas.map(({ address }) => loadedBy(address)));
  }

  ensemble(side: "old" | "new"): string {
    return connectString(side === "old" ? this.lab.oldEnsemble : withRole(this.lab.specs, "new-zookeeper"));
  }

  /** SHA-256 of each meta's config.ini. */
  configs(): Promise<string[]> {
    return Promise.all(this.metas.map(({ name }) => this.on(name, `sha256sum ${PEGASUS_CONFIG}`)));
  }

  /**
   * Runs one shell command and returns everything that it printed. Names only the meta server that leads, because the
   * shell may pick a stopped one.
   */
  async shell(command: string): Promise<string> {
    const { primary } = await this.leader();
    const leading = metaList(this.metas.filter(({ name }) => name === primary));
    return this.on(primary, `echo "$1" | ${PEGASUS_RUN} shell --cluster ${leading} 2>&1`, command);
  }

  /**
   * Sets how long replica servers serve without a meta server, and how long meta servers wait for a replica server.
   * Restarts all of them.
   */
  async setLease(seconds: number): Promise<void> {
    const edit = `sed -i -E 's/fd_lease_seconds = .*/fd_lease_seconds = ${seconds}/; s/fd_grace_seconds = .*/fd_grace_seconds = ${seconds + 1}/' ${PEGASUS_CONFIG}`;
    await Promise.all(
      [...this.metas, ...this.replicaServers].map(({ name }) =>
        this.on(name, `${edit}; ${PEGASUS_SERVICE} stop; ${PEGASUS_SERVICE} start`),
      ),
    );
  }

  /** Makes every server answer as that release does, with or without its HTTP server. Restarts all of them. */
  async setRelease(release: Release, { http }: { readonly http: boolean }): Promise<void> {
    const edit = `sed -i '/^release = /,$d' ${PEGASUS_CONFIG}; printf 'release = ${release}\\n[http]\\nenable_http_server = ${http}\\n' >>${PEGASUS_CONFIG}`;
    await Promise.all(
      [...this.metas, ...this.replicaServers].map(({ name }) =>
        this.on(name, `${edit}; ${PEGASUS_SERVICE} stop; ${PEGASUS_SERVICE} start`),
      ),
    );
  }

  /** Everything that the meta servers have printed since the lab's first boot, for example a crash. */
  async printed(): Promise<string> {
    const logs = await Promise.all(
      this.metas.map(({ name }) => this.on(name, "cat /pegasus/bin/stdout.log")),
    );
    return logs.join("\n");
  }

  service(host: string, verb: "start" | "stop"): Promise<string> {
    return this.on(host, `${PEGASUS_SERVICE} ${verb}`);
  }

  /** Short name of the meta that leads, and of the one that does not. */
  async leader(): Promise<{ primary: string; backup: string }> {
    const { view: seen } = await view(this.metas);
    const [leads = ""] = (seen?.primaryMetaServer ?? "").split(":");
    // Before 2.6, a meta goes by its address.
    const primary = this.metas.find(({ address }) => address === leads)?.name ?? leads;
    const backup = this.metas.find(({ name }) => name !== primary)?.name ?? "";
    return { primary, backup };
  }

  /** Expects a cluster that works on that side, is the same as `before`, and whose metas all use that side's list. */
  async expectOn(side: "old" | "new", before: ClusterLook): Promise<void> {
    expect(await this.observe()).toEqual(before);
    const wanted = this.ensemble(side);
    expect(await this.hostsLists()).toEqual([wanted, wanted]);
  }

  private async on(host: string, script: string, ...args: string[]): Promise<string> {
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

  /** A healthy lab with the target installed. */
  static async open(scenario: Scenario = "pegasus"): Promise<PegasusScene> {
    return new PegasusScene(await Scene.open(scenario));
  }

  reset(): Promise<void> {
    return this.scene.reset();
  }

  close(): Promise<void> {
    return this.scene.close();
  }

  /** A migration with the lab's cluster as its consumer, by that method and with the strategy that belongs to it. */
  args(
    method: Method,
    change: (consumer: Consumer, args: Arguments) => void = () => undefined,
  ): MigrationArgs {
    return this.scene.args((args) => {
      const consumer = (args["lab consumers"] as Arguments["consumers"])["pegasus"] ?? {};
      consumer["method"] = method;
      if (method === "recover") args["strategy"] = { kind: "none" };
      args.consumers["pegasus"] = consumer;
      change(consumer, args);
    });
  }
}

/** How long a recovery stopped reads and writes, as it says itself. `undefined` if it says nothing about that. */
export function readStoppedMs(said: string): number | undefined {
  const seconds = /reads and writes were stopped for (\S+) s at most.* then for (\S+) s/.exec(said)?.slice(1);
  return seconds && seconds.reduce((sum, one) => sum + Number(one) * 1000, 0);
}

async function loadedBy(address: string): Promise<string> {
  const { err, hostsList } = await call(`${address}:${PEGASUS_META_PORT}`, "loaded", {});
  if (hostsList === undefined) throw new Error(`${address}: ${err}`);
  return hostsList;
}

/** Sends a GET request to a meta server, and returns the answer. */
export function ask(address: string, path: string): Promise<string> {
  return new Promise((resolve, reject) => {
    get(`http://${address}:${PEGASUS_META_PORT}${path}`, { agent: false, timeout: 3_000 }, (reply) => {
      text(reply).then(resolve, reject);
    }).on("error", reject);
  });
}
