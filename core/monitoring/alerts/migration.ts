/**
 * Alerts for the side that is out of use. It must have no clients and no writes, and a stopped server must not run.
 *
 * If both ensembles are in use at once, data is lost: the next copy overwrites what was written on the wrong side. The
 * rules apply to the old side after the cutover, and to the new side before it and after a rollback.
 */
import type { Alert } from "../alert";
import { listMonitoredSides, type Monitoring } from "../args";

const METRICS_SOURCES = ["prometheus", "textfile"] as const;

export function buildMigrationAlerts(monitoring: Monitoring): Alert[] {
  const kinds = new Set(listMonitoredSides(monitoring).map((side) => side.metrics.kind));
  if (!kinds.has("prometheus") && !kinds.has("textfile")) return [];
  // The same condition has another metric in each source. Only the sources that some side has are queried.
  const joinAvailableExpressions = (expressions: { prometheus: string; textfile: string }) =>
    METRICS_SOURCES.filter((kind) => kinds.has(kind))
      .map((kind) => expressions[kind])
      .join(" or ");
  const textfileAlerts = kinds.has("textfile") ? buildTextfileAlerts(monitoring) : [];
  if (!monitoring.old) return textfileAlerts;
  return [
    {
      name: "ZooKeeperClientOnUnusedEnsemble",
      severity: "critical",
      expr: joinAvailableExpressions({
        prometheus: 'num_alive_connections{role!="serving"} > 0',
        textfile: 'zookeeper_srvr_clients{role!="serving"} > 0',
      }),
      for: "2m",
      summary:
        "{{ $labels.host }}: {{ $value }} clients on {{ $labels.ensemble }}, which is out of use ({{ $labels.role }})",
    },
    {
      name: "ZooKeeperWritesOnUnusedEnsemble",
      severity: "critical",
      // `for` is longer than the rate's two minutes, so that two kinds of harmless writes do not count: those from just
      // before the cutover, and those that ZooKeeper makes itself when the sessions of its former clients expire.
      expr: 'zookeeper:writes:rate2m{role!="serving"} > 0',
      for: "5m",
      summary:
        "{{ $labels.ensemble }} is out of use ({{ $labels.role }}) and is written to: these writes will be lost",
    },
    {
      name: "ZooKeeperStoppedServerRuns",
      severity: "warning",
      expr: joinAvailableExpressions({
        prometheus: 'up{job="zookeeper",role="stopped"} == 1',
        // Unlike `zookeeper_srvr_up`, this series also shows a server that runs without a quorum.
        textfile: 'zookeeper_srvr_clients{role="stopped"}',
      }),
      for: "2m",
      summary:
        "{{ $labels.host }}: a server of {{ $labels.ensemble }} is running, although it was stopped for the cutover",
    },
    ...textfileAlerts,
  ];
}

/** Watches the textfile itself, because a stale or missing file would keep the other migration alerts from firing. */
function buildTextfileAlerts(monitoring: Monitoring): Alert[] {
  const sides = listMonitoredSides(monitoring).filter(({ metrics }) => metrics.kind === "textfile");
  const exporters = `up{job="zookeeper-hosts",side=~"${sides.map(({ side }) => side).join("|")}"} == 1`;
  const modified = 'node_textfile_mtime_seconds{file=~".*zookeeper-srvr.prom"}';
  return [
    {
      name: "ZooKeeperTextfileStale",
      severity: "warning",
      expr: `time() - ${modified} > 300 or (${exporters} unless on (instance) ${modified})`,
      for: "0s",
      summary:
        "{{ $labels.host }}: the numbers of {{ $labels.ensemble }} are missing, or older than five minutes",
    },
    {
      name: "ZooKeeperServerDoesNotAnswer",
      severity: "critical",
      expr: 'zookeeper_srvr_up{role=~"serving|idle"} == 0',
      for: "2m",
      summary:
        "{{ $labels.host }} ({{ $labels.ensemble }}): ZooKeeper does not answer srvr, or has no quorum",
      announced: true,
    },
  ];
}
