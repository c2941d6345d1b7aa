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

const S = 'ensemble=~"$ensemble"';

export const ROWS: readonly DashboardRow[] = [
  {
    title: "Migration: old and new side by side",
    charts: [
      ...onBothSides((side) =>
        line({
          title: `Clients, ${side} side`,
          unit: "short",
          expr: `zookeeper:clients:sum{side="${side}"}`,
          legend: "{{ensemble}} ({{role}})",
          description: "None on the side that is out of use.",
        }),
      ),
      ...onBothSides((side) =>
        line({
          title: `Writes, ${side} side`,
          unit: "wps",
          expr: `zookeeper:writes:rate2m{side="${side}"}`,
          legend: "{{ensemble}} ({{role}})",
          description: "Zero on the side that is out of use, and on both sides during the pause.",
        }),
      ),
      ...onBothSides((side) =>
        line({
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
      stat({
        title: "Servers that serve",
        expr: `zookeeper:serving:count{${S}}`,
        legend: "{{ensemble}}",
        description: "All of them.",
      }),
      stat({
        title: "Leaders",
        expr: `zookeeper:leaders:count{${S}}`,
        legend: "{{ensemble}}",
        description: "Exactly one.",
      }),
      stat({
        title: "Followers in sync",
        expr: `synced_followers{${S}}`,
        legend: "{{host}}",
        description: "One less than the ensemble has voters.",
      }),
      stat({
        title: "Digest mismatches",
        expr: `max by (ensemble) (digest_mismatches_count{${S}})`,
        legend: "{{ensemble}}",
        description: "Zero, always.",
      }),
      line({
        title: "Elections since start",
        unit: "short",
        expr: `election_time_count{${S}}`,
        legend: "{{host}}",
        description: "Flat. Each step is an election and a pause for every writer.",
      }),
      line({
        title: "Processes that answer",
        unit: "short",
        expr: `up{job="zookeeper",${S}}`,
        legend: "{{host}}",
        description: "One for each server.",
      }),
    ],
  },
  {
    title: "Latency",
    charts: [
      line({
        title: "Reads, 99th percentile",
        unit: "ms",
        expr: `readlatency{quantile="0.99",${S}}`,
        legend: "{{host}}",
        description: "A few milliseconds.",
      }),
      line({
        title: "Writes, 99th percentile",
        unit: "ms",
        expr: `updatelatency{quantile="0.99",${S}}`,
        legend: "{{host}}",
        description: "Tens of milliseconds. Each write waits for an fsync on a majority.",
      }),
      line({
        title: "Fsync of the log, mean",
        unit: "ms",
        expr: `zookeeper:fsync_ms:mean5m{${S}}`,
        legend: "{{host}}",
        description: "A few milliseconds, if the log has its own disk.",
      }),
      line({
        title: "Leader's wait for a majority, 99th percentile",
        unit: "ms",
        expr: `quorum_ack_latency{quantile="0.99",${S}}`,
        legend: "{{host}}",
        description: "Close to the network's round trip and one fsync.",
      }),
    ],
  },
  {
    title: "Throughput",
    charts: [
      line({
        title: "Writes of the ensemble",
        unit: "wps",
        expr: `zookeeper:writes:rate2m{${S}}`,
        legend: "{{ensemble}}",
        description: "As on the same weekday before the cutover.",
      }),
      line({
        title: "Packets received",
        unit: "pps",
        expr: `rate(packets_received{${S}}[2m])`,
        legend: "{{host}}",
        description: "Spread evenly over the servers.",
      }),
      line({
        title: "Bytes received",
        unit: "Bps",
        expr: `rate(bytes_received_count{${S}}[2m])`,
        legend: "{{host}}",
        description: "Spread evenly over the servers.",
      }),
      line({
        title: "Requests waiting",
        unit: "short",
        expr: `outstanding_requests{${S}}`,
        legend: "{{host}}",
        description: "Near zero.",
      }),
    ],
  },
  {
    title: "Sessions and data",
    charts: [
      line({
        title: "Connections",
        unit: "short",
        expr: `num_alive_connections{${S}}`,
        legend: "{{host}}",
        description: "Spread evenly over the servers.",
      }),
      line({
        title: "Sessions",
        unit: "short",
        expr: `global_sessions{${S}}`,
        legend: "{{host}}",
        description: "The same number on every server.",
      }),
      line({
        title: "Sessions expired within 5 minutes",
        unit: "short",
        expr: `increase(stale_sessions_expired{${S}}[5m])`,
        legend: "{{host}}",
        description: "Near zero; a burst follows a network fault or a long pause.",
      }),
      line({
        title: "Connections refused within 5 minutes",
        unit: "short",
        expr: `increase(connection_rejected{${S}}[5m])`,
        legend: "{{host}}",
        description: "Zero.",
      }),
      line({
        title: "Ephemeral znodes",
        unit: "short",
        expr: `ephemerals_count{${S}}`,
        legend: "{{host}}",
        description: "The same number on every server.",
      }),
      line({
        title: "Watches",
        unit: "short",
        expr: `watch_count{${S}}`,
        legend: "{{host}}",
        description: "Flat.",
      }),
      line({
        title: "Znodes",
        unit: "short",
        expr: `znode_count{${S}}`,
        legend: "{{host}}",
        description: "The same number on every server.",
      }),
      line({
        title: "Data",
        unit: "bytes",
        expr: `approximate_data_size{${S}}`,
        legend: "{{host}}",
        description: "The same size on every server.",
      }),
    ],
  },
  {
    title: "JVM",
    charts: [
      line({
        title: "Heap in use",
        unit: "bytes",
        expr: `jvm_memory_bytes_used{area="heap",${S}}`,
        legend: "{{host}}",
        description: "A saw-tooth whose lower edge stays level.",
      }),
      line({
        title: "Time in garbage collection",
        unit: "percentunit",
        expr: `sum by (host) (rate(jvm_gc_collection_seconds_sum{${S}}[5m]))`,
        legend: "{{host}}",
        description: "Below one per cent.",
      }),
      line({
        title: "Threads",
        unit: "short",
        expr: `jvm_threads_current{${S}}`,
        legend: "{{host}}",
        description: "Flat.",
      }),
      line({
        title: "Open files",
        unit: "short",
        expr: `open_file_descriptor_count{${S}}`,
        legend: "{{host}}",
        description: "Follows the connections.",
      }),
    ],
  },
  {
    title: "Hosts and disks",
    charts: [
      line({
        title: "Disk space left",
        unit: "percentunit",
        expr: `node_filesystem_avail_bytes{fstype!~"tmpfs|devtmpfs|squashfs|iso9660|ramfs|fuse.*",${S}} / node_filesystem_size_bytes{${S}}`,
        legend: "{{host}} {{mountpoint}}",
        description: "Above ten per cent, and not falling for hours.",
      }),
      line({
        title: "Time the disk is busy",
        unit: "percentunit",
        expr: `rate(node_disk_io_time_seconds_total{${S}}[2m])`,
        legend: "{{host}} {{device}}",
        description: "Far below 100 %. The log's fsync waits for everything else on the disk.",
      }),
      line({
        title: "CPU busy",
        unit: "percentunit",
        expr: `1 - avg by (host) (rate(node_cpu_seconds_total{mode="idle",${S}}[2m]))`,
        legend: "{{host}}",
        description: "Low. ZooKeeper is limited by the disk.",
      }),
      line({
        title: "Memory available",
        unit: "percentunit",
        expr: `node_memory_MemAvailable_bytes{${S}} / node_memory_MemTotal_bytes{${S}}`,
        legend: "{{host}}",
        description: "Above ten per cent. The host must never swap.",
      }),
    ],
  },
];

function onBothSides(chartOf: (side: "old" | "new") => Chart): Chart[] {
  return [chartOf("old"), chartOf("new")];
}

type Shown = Pick<Chart, "title" | "description"> & Chart["queries"][number];

function line({ expr, legend, ...shown }: Shown & Pick<Chart, "unit">): Chart {
  return { ...shown, kind: "line", queries: [{ expr, legend }], width: 12 };
}

function stat({ expr, legend, ...shown }: Shown): Chart {
  return { ...shown, unit: "short", kind: "stat", queries: [{ expr, legend }], width: 6 };
}
