/**
 * The content of the dashboard as data: rows of charts, each with its queries.
 *
 * dashboard.ts turns it into Grafana's format. So a test can check every query against the metrics of real servers. The
 * migration row comes first, because people look at it during the cutover. It shows the old side on the left and the
 * new side on the right.
 */

export interface Chart {
  readonly title: string;
  readonly unit: string;
  /** What a healthy value looks like, for readers who rarely see this chart. */
  readonly description: string;
  /** A number for the present moment, or a line over time. */
  readonly kind: "stat" | "line";
  readonly queries: readonly { readonly expr: string; readonly legend: string }[];
  /** Columns out of Grafana's 24. */
  readonly width: number;
}

export interface DashboardRow {
  readonly title: string;
  readonly charts: readonly Chart[];
}

const ENSEMBLE_SELECTOR = 'ensemble=~"$ensemble"';

export const DASHBOARD_ROWS: readonly DashboardRow[] = [
  {
    title: "Migration: old and new side by side",
    charts: [
      ...buildOldAndNewCharts((side) =>
        buildLineChart({
          title: `Clients, ${side} side`,
          unit: "short",
          expr: `zookeeper:clients:sum{side="${side}"}`,
          legend: "{{ensemble}} ({{role}})",
          description: "None on the side that is out of use.",
        }),
      ),
      ...buildOldAndNewCharts((side) =>
        buildLineChart({
          title: `Writes, ${side} side`,
          unit: "wps",
          expr: `zookeeper:writes:rate2m{side="${side}"}`,
          legend: "{{ensemble}} ({{role}})",
          description: "Zero on the side that is out of use, and on both sides during the pause.",
        }),
      ),
      ...buildOldAndNewCharts((side) =>
        buildLineChart({
          title: `Znodes, ${side} side`,
          unit: "short",
          expr: `zookeeper:znodes:max{side="${side}"}`,
          legend: "{{ensemble}} ({{role}})",
          description: "Equal on both sides right after the copy.",
        }),
      ),
    ],
  },
  {
    title: "Ensemble health",
    charts: [
      buildStatChart({
        title: "Servers that serve",
        expr: `zookeeper:serving:count{${ENSEMBLE_SELECTOR}}`,
        legend: "{{ensemble}}",
        description: "All of them.",
      }),
      buildStatChart({
        title: "Leaders",
        expr: `zookeeper:leaders:count{${ENSEMBLE_SELECTOR}}`,
        legend: "{{ensemble}}",
        description: "Exactly one.",
      }),
      buildStatChart({
        title: "Followers in sync",
        expr: `synced_followers{${ENSEMBLE_SELECTOR}}`,
        legend: "{{host}}",
        description: "One less than the ensemble has voters.",
      }),
      buildStatChart({
        title: "Digest mismatches",
        expr: `max by (ensemble) (digest_mismatches_count{${ENSEMBLE_SELECTOR}})`,
        legend: "{{ensemble}}",
        description: "Zero, always.",
      }),
      buildLineChart({
        title: "Elections since start",
        unit: "short",
        expr: `election_time_count{${ENSEMBLE_SELECTOR}}`,
        legend: "{{host}}",
        description: "Flat. Each step is an election and a pause for every writer.",
      }),
      buildLineChart({
        title: "Processes that answer",
        unit: "short",
        expr: `up{job="zookeeper",${ENSEMBLE_SELECTOR}}`,
        legend: "{{host}}",
        description: "One for each server.",
      }),
    ],
  },
  {
    title: "Latency",
    charts: [
      buildLineChart({
        title: "Reads, 99th percentile",
        unit: "ms",
        expr: `readlatency{quantile="0.99",${ENSEMBLE_SELECTOR}}`,
        legend: "{{host}}",
        description: "A few milliseconds.",
      }),
      buildLineChart({
        title: "Writes, 99th percentile",
        unit: "ms",
        expr: `updatelatency{quantile="0.99",${ENSEMBLE_SELECTOR}}`,
        legend: "{{host}}",
        description: "Tens of milliseconds. Each write waits for an fsync on a majority.",
      }),
      buildLineChart({
        title: "Fsync of the log, mean",
        unit: "ms",
        expr: `zookeeper:fsync_ms:mean5m{${ENSEMBLE_SELECTOR}}`,
        legend: "{{host}}",
        description: "A few milliseconds, if the log has its own disk.",
      }),
      buildLineChart({
        title: "Leader's wait for a majority, 99th percentile",
        unit: "ms",
        expr: `quorum_ack_latency{quantile="0.99",${ENSEMBLE_SELECTOR}}`,
        legend: "{{host}}",
        description: "Close to the network's round trip and one fsync.",
      }),
    ],
  },
  {
    title: "Throughput",
    charts: [
      buildLineChart({
        title: "Writes of the ensemble",
        unit: "wps",
        expr: `zookeeper:writes:rate2m{${ENSEMBLE_SELECTOR}}`,
        legend: "{{ensemble}}",
        description: "As on the same weekday before the cutover.",
      }),
      buildLineChart({
        title: "Packets received",
        unit: "pps",
        expr: `rate(packets_received{${ENSEMBLE_SELECTOR}}[2m])`,
        legend: "{{host}}",
        description: "Spread evenly over the servers.",
      }),
      buildLineChart({
        title: "Bytes received",
        unit: "Bps",
        expr: `rate(bytes_received_count{${ENSEMBLE_SELECTOR}}[2m])`,
        legend: "{{host}}",
        description: "Spread evenly over the servers.",
      }),
      buildLineChart({
        title: "Requests waiting",
        unit: "short",
        expr: `outstanding_requests{${ENSEMBLE_SELECTOR}}`,
        legend: "{{host}}",
        description: "Near zero.",
      }),
    ],
  },
  {
    title: "Sessions and data",
    charts: [
      buildLineChart({
        title: "Connections",
        unit: "short",
        expr: `num_alive_connections{${ENSEMBLE_SELECTOR}}`,
        legend: "{{host}}",
        description: "Spread evenly over the servers.",
      }),
      buildLineChart({
        title: "Sessions",
        unit: "short",
        expr: `global_sessions{${ENSEMBLE_SELECTOR}}`,
        legend: "{{host}}",
        description: "The same number on every server.",
      }),
      buildLineChart({
        title: "Sessions expired within 5 minutes",
        unit: "short",
        expr: `increase(stale_sessions_expired{${ENSEMBLE_SELECTOR}}[5m])`,
        legend: "{{host}}",
        description: "Near zero; a burst follows a network fault or a long pause.",
      }),
      buildLineChart({
        title: "Connections refused within 5 minutes",
        unit: "short",
        expr: `increase(connection_rejected{${ENSEMBLE_SELECTOR}}[5m])`,
        legend: "{{host}}",
        description: "Zero.",
      }),
      buildLineChart({
        title: "Ephemeral znodes",
        unit: "short",
        expr: `ephemerals_count{${ENSEMBLE_SELECTOR}}`,
        legend: "{{host}}",
        description: "The same number on every server.",
      }),
      buildLineChart({
        title: "Watches",
        unit: "short",
        expr: `watch_count{${ENSEMBLE_SELECTOR}}`,
        legend: "{{host}}",
        description: "Flat.",
      }),
      buildLineChart({
        title: "Znodes",
        unit: "short",
        expr: `znode_count{${ENSEMBLE_SELECTOR}}`,
        legend: "{{host}}",
        description: "The same number on every server.",
      }),
      buildLineChart({
        title: "Data",
        unit: "bytes",
        expr: `approximate_data_size{${ENSEMBLE_SELECTOR}}`,
        legend: "{{host}}",
        description: "The same size on every server.",
      }),
    ],
  },
  {
    title: "JVM",
    charts: [
      buildLineChart({
        title: "Heap in use",
        unit: "bytes",
        expr: `jvm_memory_bytes_used{area="heap",${ENSEMBLE_SELECTOR}}`,
        legend: "{{host}}",
        description: "A saw-tooth whose lower edge stays level.",
      }),
      buildLineChart({
        title: "Time in garbage collection",
        unit: "percentunit",
        expr: `sum by (host) (rate(jvm_gc_collection_seconds_sum{${ENSEMBLE_SELECTOR}}[5m]))`,
        legend: "{{host}}",
        description: "Below one per cent.",
      }),
      buildLineChart({
        title: "Threads",
        unit: "short",
        expr: `jvm_threads_current{${ENSEMBLE_SELECTOR}}`,
        legend: "{{host}}",
        description: "Flat.",
      }),
      buildLineChart({
        title: "Open files",
        unit: "short",
        expr: `open_file_descriptor_count{${ENSEMBLE_SELECTOR}}`,
        legend: "{{host}}",
        description: "Follows the connections.",
      }),
    ],
  },
  {
    title: "Hosts and disks",
    charts: [
      buildLineChart({
        title: "Disk space left",
        unit: "percentunit",
        expr: `node_filesystem_avail_bytes{fstype!~"tmpfs|devtmpfs|squashfs|iso9660|ramfs|fuse.*",${ENSEMBLE_SELECTOR}} / node_filesystem_size_bytes{${ENSEMBLE_SELECTOR}}`,
        legend: "{{host}} {{mountpoint}}",
        description: "Above ten per cent, and not falling for hours.",
      }),
      buildLineChart({
        title: "Time the disk is busy",
        unit: "percentunit",
        expr: `rate(node_disk_io_time_seconds_total{${ENSEMBLE_SELECTOR}}[2m])`,
        legend: "{{host}} {{device}}",
        description: "Far below 100 %. The log's fsync waits for everything else on the disk.",
      }),
      buildLineChart({
        title: "CPU busy",
        unit: "percentunit",
        expr: `1 - avg by (host) (rate(node_cpu_seconds_total{mode="idle",${ENSEMBLE_SELECTOR}}[2m]))`,
        legend: "{{host}}",
        description: "Low. ZooKeeper is limited by the disk.",
      }),
      buildLineChart({
        title: "Memory available",
        unit: "percentunit",
        expr: `node_memory_MemAvailable_bytes{${ENSEMBLE_SELECTOR}} / node_memory_MemTotal_bytes{${ENSEMBLE_SELECTOR}}`,
        legend: "{{host}}",
        description: "Above ten per cent. The host must never swap.",
      }),
    ],
  },
];

function buildOldAndNewCharts(buildChart: (side: "old" | "new") => Chart): Chart[] {
  return [buildChart("old"), buildChart("new")];
}

type ChartOptions = Pick<Chart, "title" | "description"> & Chart["queries"][number];

function buildLineChart({ expr, legend, ...options }: ChartOptions & Pick<Chart, "unit">): Chart {
  return { ...options, kind: "line", queries: [{ expr, legend }], width: 12 };
}

function buildStatChart({ expr, legend, ...options }: ChartOptions): Chart {
  return { ...options, unit: "short", kind: "stat", queries: [{ expr, legend }], width: 6 };
}
