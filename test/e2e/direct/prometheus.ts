/**
 * Runs a real Prometheus on a lab host with the provider's monitoring files, and Debian's node exporter on every
 * ZooKeeper host. All intervals in those files are shortened tenfold: scrapes run every second, and `for: 2m` becomes
 * 12 s.
 */
import { copyFileSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { readArguments } from "../../../core/arguments/read";
import { ensureMonitoring } from "../../../core/operations/monitoring/deliver-monitoring";
import { monitoringSchema } from "../../../core/operations/monitoring/monitoring-args";
import { formatProblem } from "../../../core/engine/errors";
import { TEXTFILE_DIRECTORY } from "../../../core/monitoring/textfile";
import { findAssets } from "../../lab/assets";
import { ZK_CLIENT_PORT } from "../../lab/layout";
import { pollUntil } from "../../lab/wait";
import type { Scene } from "./scene";

export const PROMETHEUS_HOST = "app1";
const CONFIG_DIRECTORY = "/etc/prometheus/zookeeper";
const PORT = 9090;
const BIN = "/usr/local/bin";

export type Side = "source" | "target";

/** Maps each alert's name to the hosts for which it fires. */
export type Alerts = ReadonlyMap<string, readonly string[]>;

export class Prometheus {
  constructor(
    private readonly scene: Scene,
    private readonly files: string,
  ) {}

  /** Copies the binaries to the hosts, which cannot see the set-up cache if it is in /tmp or on another disk. */
  copyBinariesToHosts(): void {
    const { lab, newEnsemble } = this.scene;
    const cached = join(findAssets().labPackages, "monitoring/usr/bin");
    const copyProgram = (program: string, host: string) =>
      copyFileSync(join(cached, program), lab.host(host).toMachinePath(join(BIN, program)));
    for (const program of ["prometheus", "promtool"]) copyProgram(program, PROMETHEUS_HOST);
    for (const { name } of [...lab.oldEnsemble, ...newEnsemble])
      copyProgram("prometheus-node-exporter", name);
  }

  /**
   * Starts the node exporters. The source hosts have no metrics port, so a loop runs the textfile script on them every
   * second, in place of cron.
   */
  async startExporters(): Promise<void> {
    const { oldEnsemble } = this.scene.lab;
    await Promise.all(
      [...oldEnsemble, ...this.scene.newEnsemble].map(({ name }) =>
        this.scene.runOnHost(name, NODE_EXPORTER, BIN, TEXTFILE_DIRECTORY),
      ),
    );
    await Promise.all(
      oldEnsemble.map(({ name, address }) =>
        this.scene.runOnHost(name, TEXTFILE_LOOP, address, String(ZK_CLIENT_PORT), TEXTFILE_DIRECTORY),
      ),
    );
  }

  /**
   * Deploys the monitoring files for the given active side.
   * @throws Error if the arguments are refused
   */
  async deployMonitoring(
    active: Side,
    change: (args: Record<string, unknown>) => void = () => undefined,
  ): Promise<void> {
    const args: Record<string, unknown> = {
      migration: this.scene.buildRawArgs((input) => (input["active"] = active)),
      source: { metrics: { kind: "textfile" } },
      host: { [PROMETHEUS_HOST]: this.getHostArguments() },
      directory: CONFIG_DIRECTORY,
      config: `${CONFIG_DIRECTORY}/prometheus.yml`,
      promtool: join(BIN, "promtool"),
      reload: ["sh", "-c", RELOAD_SCRIPT, "sh", BIN, CONFIG_DIRECTORY],
      files: this.files,
      scrapeInterval: "1s",
      // Uses very lax thresholds, so that the load on the machine that all lab hosts share causes no alerts.
      thresholds: {
        cpuBusy: 1,
        memoryAvailable: 0.001,
        fsyncMs: 30_000,
        requestLatencyMs: 60_000,
        gcTime: 1,
        nearLimit: 1,
      },
    };
    change(args);
    const read = readArguments(monitoringSchema, args);
    if ("problems" in read) throw new Error(read.problems.map(formatProblem).join("\n"));
    await ensureMonitoring(read.args, { log: () => undefined });
    await this.scene.runOnHost(PROMETHEUS_HOST, SHORTEN_INTERVALS_SCRIPT, CONFIG_DIRECTORY);
    await pollUntil("Prometheus answers", async () => {
      const seen = await this.countSeries("vector(1)").catch((error: Error) => error.message);
      return seen === 1 ? undefined : String(seen);
    });
  }

  /** Copies the generated textfile script to /usr/local/bin, as docs/guides/operating.md instructs. */
  async installTextfileScript(host: string): Promise<void> {
    const script = readFileSync(join(this.files, "textfile/zookeeper-srvr.sh"), "utf8");
    await this.scene.runOnHost(
      host,
      'printf %s "$1" > /usr/local/bin/zookeeper-srvr.sh; chmod 0755 /usr/local/bin/zookeeper-srvr.sh',
      script,
    );
  }

  /**
   * Returns the number of series that the query yields.
   * @throws Error if Prometheus rejects the query
   */
  async countSeries(expr: string): Promise<number> {
    return (await this.query(expr)).length;
  }

  async query(expr: string): Promise<readonly { readonly metric: Readonly<Record<string, string>> }[]> {
    const response = await fetch(
      `http://${this.address}:${PORT}/api/v1/query?query=${encodeURIComponent(expr)}`,
    );
    const body = (await response.json()) as {
      status: string;
      error?: string;
      data?: { result: { metric: Record<string, string> }[] };
    };
    if (body.status !== "success") throw new Error(`${expr}: ${body.error ?? response.statusText}`);
    return body.data?.result ?? [];
  }

  private async listFiringAlerts(): Promise<Alerts> {
    const series = await this.query('max_over_time(ALERTS{alertstate="firing"}[3s])');
    const alerts = new Map<string, string[]>();
    for (const { metric } of series) {
      const name = metric["alertname"] ?? "?";
      alerts.set(name, [...(alerts.get(name) ?? []), metric["host"] ?? metric["ensemble"] ?? "?"].sort());
    }
    return alerts;
  }

  /** Waits until each alert is firing for at least the given number of hosts, which may not all start at once. */
  async waitUntilFiring(wanted: Readonly<Record<string, number>>): Promise<Alerts> {
    let alerts: Alerts = new Map();
    await pollUntil(`alerts ${JSON.stringify(wanted)}`, async () => {
      alerts = await this.listFiringAlerts();
      const fire = Object.entries(wanted).every(([name, hosts]) => (alerts.get(name)?.length ?? 0) >= hosts);
      return fire ? undefined : `firing: ${JSON.stringify(Object.fromEntries(alerts))}`;
    });
    return alerts;
  }

  private get address(): string {
    return this.scene.lab.inventory.hosts[PROMETHEUS_HOST]!.address;
  }

  private getHostArguments(): unknown {
    const { address, sshPort, hostKey, user, keyPath } = this.scene.lab.inventory.hosts[PROMETHEUS_HOST]!;
    return { connection: { host: address, port: sshPort, hostKey, user, privateKeyFile: keyPath } };
  }
}

/**
 * Starts the node exporter with only the collectors that the rules and the dashboard need, because it is scraped every
 * second. Overlay mounts are reported as disks, because lab hosts have no real disks. The root file system is excluded,
 * because it belongs to the machine that runs the lab.
 */
const NODE_EXPORTER = `
mkdir -p "$2"
setsid "$1/prometheus-node-exporter" --collector.textfile.directory="$2" \
  --web.disable-exporter-metrics --collector.disable-defaults \
  --collector.cpu --collector.diskstats --collector.filesystem --collector.meminfo --collector.textfile \
  --collector.filesystem.fs-types-exclude='^(proc|sysfs|devpts|cgroup2?|mqueue|nsfs|tmpfs|devtmpfs|ext4|xfs|btrfs|virtiofs|9p)$' \
  --collector.filesystem.mount-points-exclude='^/$' >/var/log/node-exporter.log 2>&1 </dev/null &`;

const TEXTFILE_LOOP = `
setsid sh -c 'while :; do /usr/local/bin/zookeeper-srvr.sh "$1" "$2" "$3"; sleep 1; done' \
  sh "$1" "$2" "$3" >/dev/null 2>&1 </dev/null &`;

/** Reloads Prometheus, or starts it and waits until it listens, because it cannot handle SIGHUP before then. */
const RELOAD_SCRIPT = `
pkill -HUP -x prometheus && exit
setsid "$1/prometheus" --config.file="$2/prometheus.yml" --storage.tsdb.path=/var/lib/prometheus-data \
  --web.listen-address=0.0.0.0:${PORT} >/var/log/prometheus.log 2>&1 </dev/null &
until [ -n "$(/usr/bin/ss -Hltn "sport = :${PORT}")" ]; do kill -0 $! || exit 1; sleep 0.1; done`;

/** Shortens every alert's `for` duration and every 2-minute rate window to a tenth, and reloads Prometheus. */
const SHORTEN_INTERVALS_SCRIPT = `
sed -i -E -e 's/^( *for: )([0-9]+)m$/echo "\\1$((\\2 * 6))s"/e' -e 's/[[]2m[]]/[12s]/g' "$1/rules/zookeeper.yml"
pkill -HUP -x prometheus`;
