/**
 * Alerts for an ensemble under too much load: queues, latencies, growth, and limits.
 *
 * Latencies are those of the last minutes. `avg_latency` and `max_latency` count from the start of the process, so
 * after one bad minute they would stay high for days.
 */
import type { Alert } from "../alert";
import type { Monitoring } from "../args";

export function buildLoadAlerts(monitoring: Monitoring): Alert[] {
  const { thresholds } = monitoring;
  return [
    {
      name: "ZooKeeperOutstandingRequests",
      severity: "warning",
      expr: `outstanding_requests > ${thresholds.outstandingRequests}`,
      for: "2m",
      summary: "{{ $labels.host }}: {{ $value }} requests wait",
    },
    {
      name: "ZooKeeperSlowRequests",
      severity: "warning",
      expr: ["readlatency", "updatelatency"]
        .map((name) => `${name}{quantile="0.99"} > ${thresholds.requestLatencyMs}`)
        .join(" or "),
      for: "5m",
      summary: "{{ $labels.host }}: 1 % of the requests take longer than {{ $value }} ms",
    },
    {
      name: "ZooKeeperSlowFsync",
      severity: "warning",
      expr: `zookeeper:fsync_ms:mean5m > ${thresholds.fsyncMs}`,
      for: "5m",
      summary: "{{ $labels.host }}: the log's fsync takes {{ $value | humanize }} ms on average",
    },
    buildGrowthAlert("ZooKeeperZnodesGrow", thresholds, {
      series: "zookeeper:znodes:max",
      what: "znodes",
      atLeast: 10_000,
    }),
    buildGrowthAlert("ZooKeeperDataGrows", thresholds, {
      series: "zookeeper:data_bytes:max",
      what: "data",
      atLeast: 100_000_000,
    }),
    {
      name: "ZooKeeperManyWatches",
      severity: "warning",
      expr: `watch_count > ${thresholds.watches}`,
      for: "10m",
      summary: "{{ $labels.host }}: {{ $value }} watches",
    },
    {
      name: "ZooKeeperManyEphemerals",
      severity: "warning",
      expr: `max by (ensemble, side, role) (ephemerals_count) > ${thresholds.ephemerals}`,
      for: "10m",
      summary: "{{ $labels.ensemble }}: {{ $value }} ephemeral znodes",
    },
    ...buildConnectionAlerts(monitoring),
    {
      name: "ZooKeeperOpenFilesNearLimit",
      severity: "warning",
      expr: `open_file_descriptor_count / max_file_descriptor_count > ${thresholds.nearLimit}`,
      for: "5m",
      summary: "{{ $labels.host }}: {{ $value | humanizePercentage }} of the allowed files are open",
    },
    {
      name: "ZooKeeperSessionsExpireInBursts",
      severity: "warning",
      expr: `increase(stale_sessions_expired[5m]) > ${thresholds.expiredSessions}`,
      for: "0s",
      summary: "{{ $labels.ensemble }}: {{ $value | humanize }} sessions expired within five minutes",
    },
    {
      // Only the throttle of `largeRequestThreshold` counts here. No metric counts the requests above `jute.maxbuffer`.
      name: "ZooKeeperLargeRequestsRejected",
      severity: "warning",
      expr: "increase(large_requests_rejected[15m]) > 0",
      for: "0s",
      summary: "{{ $labels.host }}: refused a large request, because too many were in progress",
    },
  ];
}

/** These alerts require `metricsProvider.exportJvmInfo`. */
export function buildJvmAlerts({ thresholds }: Monitoring): Alert[] {
  return [
    {
      name: "ZooKeeperGcPauses",
      severity: "warning",
      expr: `sum by (ensemble, host, side, role) (rate(jvm_gc_collection_seconds_sum[5m])) > ${thresholds.gcTime}`,
      for: "5m",
      summary:
        "{{ $labels.host }}: {{ $value | humanizePercentage }} of the time goes into garbage collection",
    },
    {
      // Uses the ten-minute minimum, which is the heap that remains after garbage collection. Peaks before a collection
      // are normal.
      name: "ZooKeeperHeapNearlyFull",
      severity: "warning",
      expr:
        `min_over_time(jvm_memory_bytes_used{area="heap"}[10m]) ` +
        `/ jvm_memory_bytes_max{area="heap"} > ${thresholds.nearLimit}`,
      for: "5m",
      summary: "{{ $labels.host }}: {{ $value | humanizePercentage }} of the heap in use after collections",
    },
  ];
}

/**
 * Alerts on growth of the serving side only, since the migration itself fills the other side.
 * @param options.atLeast the minimum size, because a small tree can grow by a large percentage harmlessly
 */
function buildGrowthAlert(
  name: string,
  { growthPerHour }: Monitoring["thresholds"],
  { series, what, atLeast }: { readonly series: string; readonly what: string; readonly atLeast: number },
): Alert {
  const serving = `${series}{role="serving"}`;
  return {
    name,
    severity: "warning",
    expr: `${serving} / (${serving} offset 1h) - 1 > ${growthPerHour} and ${serving} > ${atLeast}`,
    for: "10m",
    summary: `{{ $labels.ensemble }}: {{ $value | humanizePercentage }} more ${what} than an hour ago`,
  };
}

/**
 * The limit is estimated as maxClientCnxns times `clientHosts`, because ZooKeeper limits each client address, but its
 * metrics give only the total.
 */
function buildConnectionAlerts({ maxClientCnxns, clientHosts, thresholds }: Monitoring): Alert[] {
  const rejected: Alert = {
    name: "ZooKeeperConnectionsRejected",
    severity: "critical",
    expr: "increase(connection_rejected[5m]) > 0",
    for: "0s",
    summary: "{{ $labels.host }}: refused connections of clients",
  };
  if (maxClientCnxns === 0) return [rejected];
  const limit = maxClientCnxns * clientHosts * thresholds.nearLimit;
  return [
    {
      name: "ZooKeeperConnectionsNearLimit",
      severity: "warning",
      expr: `num_alive_connections > ${limit}`,
      for: "5m",
      summary: `{{ $labels.host }}: {{ $value }} connections; maxClientCnxns allows ${maxClientCnxns} for each client address`,
    },
    rejected,
  ];
}
