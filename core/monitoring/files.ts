/**
 * Generates the files for the Prometheus and Grafana hosts, with paths relative to one directory.
 *
 * The same arguments always give the same bytes, so a file changes only when the arguments do. `prometheus.yml` is a
 * complete configuration. A Prometheus that has its own configuration includes `scrape/zookeeper.yml` and
 * `rules/zookeeper.yml`, and does not need `prometheus.yml`.
 */
import { stringify } from "yaml";
import { alertRule, type Alert } from "./alert";
import { availabilityAlerts } from "./alerts/availability";
import { hostAlerts } from "./alerts/host";
import { jvmAlerts, loadAlerts } from "./alerts/load";
import { migrationAlerts } from "./alerts/migration";
import { dashboardJson, dashboardProvider } from "./dashboard/dashboard";
import { completeMonitoring, sidesOf, type Monitoring, type MonitoringArgs } from "./args";
import { RECORDINGS } from "./recording";
import { HOST_TARGETS, hostTargets, scrapeJobs, SERVER_TARGETS, serverTargets } from "./scrape";
import { textfileCron, textfileScript } from "./textfile";

export interface MonitoringFile {
  /** Relative to {@link MonitoringArgs.directory}. */
  readonly path: string;
  readonly content: string;
}

export const RULES = "rules/zookeeper.yml";

/** @throws {@link Refusal} for arguments with which a rule would not work. */
export function monitoringFiles(args: MonitoringArgs): MonitoringFile[] {
  const monitoring = completeMonitoring(args);
  const jobs = scrapeJobs(monitoring);
  return [
    yamlFile("prometheus.yml", {
      global: { scrape_interval: monitoring.scrapeInterval, evaluation_interval: monitoring.scrapeInterval },
      rule_files: [`${monitoring.directory}/${RULES}`],
      scrape_configs: jobs,
    }),
    yamlFile("scrape/zookeeper.yml", { scrape_configs: jobs }),
    yamlFile(SERVER_TARGETS, serverTargets(monitoring)),
    yamlFile(HOST_TARGETS, hostTargets(monitoring)),
    yamlFile(RULES, { groups: ruleGroups(monitoring) }),
    { path: "grafana/zookeeper.json", content: dashboardJson() },
    yamlFile("grafana/provider.yml", dashboardProvider(`${monitoring.directory}/grafana`)),
    ...textfiles(monitoring),
  ];
}

/** Returns the alerts by rule group, omitting alerts that could never fire with these arguments. */
export function alertGroups(monitoring: Monitoring): Readonly<Record<string, readonly Alert[]>> {
  const sources = sidesOf(monitoring).map((side) => side.metrics);
  const hasPort = sources.some(({ kind }) => kind === "prometheus");
  const hasJvm = sources.some((source) => source.kind === "prometheus" && source.exportJvmInfo !== false);
  const hasHosts = sidesOf(monitoring).some((side) => side.nodeExporter !== false);
  return {
    "zookeeper-hosts": hasHosts ? hostAlerts(monitoring) : [],
    "zookeeper-availability": hasPort ? availabilityAlerts() : [],
    "zookeeper-load": [...(hasPort ? loadAlerts(monitoring) : []), ...(hasJvm ? jvmAlerts(monitoring) : [])],
    "zookeeper-migration": migrationAlerts(monitoring),
  };
}

function ruleGroups(monitoring: Monitoring): unknown[] {
  const alerts = Object.entries(alertGroups(monitoring))
    .filter(([, group]) => group.length > 0)
    .map(([name, group]) => ({ name, rules: group.map((alert) => alertRule(alert, monitoring)) }));
  return [{ name: "zookeeper-recordings", rules: RECORDINGS }, ...alerts];
}

/** These files are installed on the ZooKeeper hosts rather than on the Prometheus host. See textfile.ts. */
function textfiles(monitoring: Monitoring): MonitoringFile[] {
  const sides = sidesOf(monitoring).filter((side) => side.metrics.kind === "textfile");
  if (sides.length === 0) return [];
  const crons = sides.flatMap((side) =>
    Object.entries(side.servers).map(([host, address]) => ({
      path: `textfile/${host}.cron`,
      content: textfileCron(address, side.clientPort ?? 2181),
    })),
  );
  return [{ path: "textfile/zookeeper-srvr.sh", content: textfileScript() }, ...crons];
}

function yamlFile(path: string, value: unknown): MonitoringFile {
  return { path, content: stringify(value, { lineWidth: 0, aliasDuplicateObjects: false }) };
}
