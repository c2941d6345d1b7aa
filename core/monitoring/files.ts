/**
 * Generates the files for the Prometheus and Grafana hosts, with paths relative to one directory.
 *
 * The same arguments always give the same bytes, so a file changes only when the arguments do. `prometheus.yml` is a
 * complete configuration. A Prometheus that has its own configuration includes `scrape/zookeeper.yml` and
 * `rules/zookeeper.yml`, and does not need `prometheus.yml`.
 */
import { stringify } from "yaml";
import { toAlertRule, type Alert } from "./alert";
import { buildAvailabilityAlerts } from "./alerts/availability";
import { buildHostAlerts } from "./alerts/host";
import { buildJvmAlerts, buildLoadAlerts } from "./alerts/load";
import { buildMigrationAlerts } from "./alerts/migration";
import { applyMonitoringDefaults, listMonitoredSides, type Monitoring, type MonitoringArgs } from "./args";
import dashboard from "./dashboard.json";
import { RECORDING_RULES } from "./recording";
import {
  buildHostTargets,
  buildScrapeJobs,
  buildServerTargets,
  HOST_TARGETS,
  SERVER_TARGETS,
} from "./scrape";
import { renderTextfileCronLine, renderTextfileScript } from "./textfile";

export interface MonitoringFile {
  /** Relative to {@link MonitoringArgs.directory}. */
  readonly path: string;
  readonly content: string;
}

export const RULES_PATH = "rules/zookeeper.yml";

/** With these in place of the targets, Prometheus scrapes no host, and so no alert fires. */
export const NO_TARGETS: readonly MonitoringFile[] = [
  { path: SERVER_TARGETS, content: "[]\n" },
  { path: HOST_TARGETS, content: "[]\n" },
];

/** @throws {@link Refusal} for arguments with which a rule would not work. */
export function buildMonitoringFiles(args: MonitoringArgs): MonitoringFile[] {
  const monitoring = applyMonitoringDefaults(args);
  const jobs = buildScrapeJobs(monitoring);
  return [
    toYamlFile("prometheus.yml", {
      global: { scrape_interval: monitoring.scrapeInterval, evaluation_interval: monitoring.scrapeInterval },
      rule_files: [`${monitoring.directory}/${RULES_PATH}`],
      scrape_configs: jobs,
    }),
    toYamlFile("scrape/zookeeper.yml", { scrape_configs: jobs }),
    toYamlFile(SERVER_TARGETS, buildServerTargets(monitoring)),
    toYamlFile(HOST_TARGETS, buildHostTargets(monitoring)),
    toYamlFile(RULES_PATH, { groups: buildRuleGroups(monitoring) }),
    { path: "grafana/zookeeper.json", content: `${JSON.stringify(dashboard, undefined, 2)}\n` },
    toYamlFile("grafana/provider.yml", buildDashboardProvider(`${monitoring.directory}/grafana`)),
    ...buildTextfileCollectorFiles(monitoring),
  ];
}

/** Returns the alerts by rule group, omitting alerts that could never fire with these arguments. */
export function buildAlertGroups(monitoring: Monitoring): Readonly<Record<string, readonly Alert[]>> {
  const sources = listMonitoredSides(monitoring).map((side) => side.metrics);
  const hasMetricsPort = sources.some(({ kind }) => kind === "prometheus");
  const hasJvmMetrics = sources.some(
    (source) => source.kind === "prometheus" && source.exportJvmInfo !== false,
  );
  const hasNodeExporter = listMonitoredSides(monitoring).some((side) => side.nodeExporter !== false);
  const loadAlerts = hasMetricsPort ? buildLoadAlerts(monitoring) : [];
  const jvmAlerts = hasJvmMetrics ? buildJvmAlerts(monitoring) : [];
  return {
    "zookeeper-hosts": hasNodeExporter ? buildHostAlerts(monitoring) : [],
    "zookeeper-availability": hasMetricsPort ? buildAvailabilityAlerts() : [],
    "zookeeper-load": [...loadAlerts, ...jvmAlerts],
    "zookeeper-migration": buildMigrationAlerts(monitoring),
  };
}

function buildRuleGroups(monitoring: Monitoring): unknown[] {
  const alerts = Object.entries(buildAlertGroups(monitoring))
    .filter(([, group]) => group.length > 0)
    .map(([name, group]) => ({ name, rules: group.map((alert) => toAlertRule(alert, monitoring)) }));
  return [{ name: "zookeeper-recordings", rules: RECORDING_RULES }, ...alerts];
}

/** These files are installed on the ZooKeeper hosts rather than on the Prometheus host. See textfile.ts. */
function buildTextfileCollectorFiles(monitoring: Monitoring): MonitoringFile[] {
  const sides = listMonitoredSides(monitoring).filter((side) => side.metrics.kind === "textfile");
  if (sides.length === 0) return [];
  const crons = sides.flatMap((side) =>
    Object.entries(side.servers).map(([host, address]) => ({
      path: `textfile/${host}.cron`,
      content: renderTextfileCronLine(address, side.clientPort ?? 2181),
    })),
  );
  return [{ path: "textfile/zookeeper-srvr.sh", content: renderTextfileScript() }, ...crons];
}

/** Grafana's provisioning file, which points at the directory of the dashboard. */
function buildDashboardProvider(directory: string): unknown {
  return {
    apiVersion: 1,
    providers: [
      { name: "pulumi-zookeeper", type: "file", allowUiUpdates: false, options: { path: directory } },
    ],
  };
}

function toYamlFile(path: string, value: unknown): MonitoringFile {
  return { path, content: stringify(value, { lineWidth: 0, aliasDuplicateObjects: false }) };
}
