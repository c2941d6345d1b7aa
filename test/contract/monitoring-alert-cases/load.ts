/** Test cases for the alerts about queues, latencies, growth and limits in core/monitoring/alerts/load.ts. */
import {
  getEnsembleLabels,
  createFiringAndSilentCases,
  formatSeries,
  getServerLabels,
  createSlowFiringAndSilentCases,
} from "./case";

const zk1 = getServerLabels("zk1");
const formatZk1Series = (name: string, extraLabels: Record<string, string> = {}) =>
  formatSeries(name, { ...zk1, ...extraLabels });
const { job: _job, instance: _instance, ...perHost } = zk1;
const p99 = { quantile: "0.99" };
const heap = { area: "heap" };
const NONE = "NaN ".repeat(60).trim();

export const LOAD_CASES = [
  ...createFiringAndSilentCases(
    "ZooKeeperOutstandingRequests",
    "5m",
    {
      description: "150 wait",
      input: { [formatZk1Series("outstanding_requests")]: "150x40" },
      labels: zk1,
      summary: "zk1: 150 requests wait",
    },
    {
      description: "150 wait for one scrape",
      input: { [formatZk1Series("outstanding_requests")]: "0x10 150 0x40" },
    },
  ),
  ...createFiringAndSilentCases(
    "ZooKeeperSlowRequests",
    "10m",
    {
      description: "writes take 800 ms",
      input: {
        [formatZk1Series("updatelatency", p99)]: "800x60",
        [formatZk1Series("readlatency", p99)]: "2x60",
      },
      labels: { ...zk1, ...p99 },
      summary: "zk1: 1 % of the requests take longer than 800 ms",
    },
    {
      description: "no request at all: ZooKeeper answers NaN",
      input: { [formatZk1Series("updatelatency", p99)]: NONE, [formatZk1Series("readlatency", p99)]: NONE },
    },
  ),
  ...createFiringAndSilentCases(
    "ZooKeeperSlowFsync",
    "15m",
    {
      description: "150 ms each",
      input: {
        [formatZk1Series("fsynctime_sum")]: "0+1500x80",
        [formatZk1Series("fsynctime_count")]: "0+10x80",
      },
      labels: zk1,
      summary: "zk1: the log's fsync takes 150 ms on average",
    },
    {
      description: "no fsync at all",
      input: { [formatZk1Series("fsynctime_sum")]: "1500x80", [formatZk1Series("fsynctime_count")]: "10x80" },
    },
  ),
  ...createSlowFiringAndSilentCases(
    "ZooKeeperZnodesGrow",
    "90m",
    {
      description: "from 20 000 to 30 000",
      input: { [formatZk1Series("znode_count")]: "20000x13 30000x10" },
      labels: getEnsembleLabels(),
      summary: "zk-new: 50% more znodes than an hour ago",
    },
    { description: "from 200 to 300", input: { [formatZk1Series("znode_count")]: "200x13 300x10" } },
  ),
  ...createSlowFiringAndSilentCases(
    "ZooKeeperDataGrows",
    "90m",
    {
      description: "from 200 MB to 250 MB",
      input: { [formatZk1Series("approximate_data_size")]: "200000000x13 250000000x10" },
      labels: getEnsembleLabels(),
      summary: "zk-new: 25% more data than an hour ago",
    },
    {
      description: "a side that the switchover fills",
      input: {
        [formatSeries("approximate_data_size", getServerLabels("zk1", "idle"))]: "1000x13 250000000x10",
      },
    },
  ),
  ...createFiringAndSilentCases(
    "ZooKeeperManyWatches",
    "15m",
    {
      description: "200 000",
      input: { [formatZk1Series("watch_count")]: "200000x80" },
      labels: zk1,
      summary: "zk1: 200000 watches",
    },
    { description: "exactly 100 000", input: { [formatZk1Series("watch_count")]: "100000x80" } },
  ),
  ...createFiringAndSilentCases(
    "ZooKeeperManyEphemerals",
    "15m",
    {
      description: "60 000",
      input: { [formatZk1Series("ephemerals_count")]: "60000x80" },
      labels: getEnsembleLabels(),
      summary: "zk-new: 60000 ephemeral znodes",
    },
    {
      description: "30 000 seen by each of two servers",
      input: {
        [formatZk1Series("ephemerals_count")]: "30000x80",
        [formatSeries("ephemerals_count", getServerLabels("zk2"))]: "30000x80",
      },
    },
  ),
  ...createFiringAndSilentCases(
    "ZooKeeperConnectionsNearLimit",
    "10m",
    {
      description: "50 of 60",
      input: { [formatZk1Series("num_alive_connections")]: "50x60" },
      labels: zk1,
      summary: "zk1: 50 connections; maxClientCnxns allows 60 for each client address",
    },
    { description: "40 of 60", input: { [formatZk1Series("num_alive_connections")]: "40x60" } },
  ),
  ...createFiringAndSilentCases(
    "ZooKeeperConnectionsRejected",
    "5m",
    {
      description: "three more",
      input: { [formatZk1Series("connection_rejected")]: "7x10 10x40" },
      labels: zk1,
      summary: "zk1: refused connections of clients",
    },
    { description: "seven, long ago", input: { [formatZk1Series("connection_rejected")]: "7x40" } },
  ),
  ...createFiringAndSilentCases(
    "ZooKeeperOpenFilesNearLimit",
    "10m",
    {
      description: "900 of 1000",
      input: {
        [formatZk1Series("open_file_descriptor_count")]: "900x60",
        [formatZk1Series("max_file_descriptor_count")]: "1000x60",
      },
      labels: zk1,
      summary: "zk1: 90% of the allowed files are open",
    },
    {
      description: "700 of 1000",
      input: {
        [formatZk1Series("open_file_descriptor_count")]: "700x60",
        [formatZk1Series("max_file_descriptor_count")]: "1000x60",
      },
    },
  ),
  ...createFiringAndSilentCases(
    "ZooKeeperSessionsExpireInBursts",
    "10m",
    {
      description: "forty within a scrape",
      input: { [formatZk1Series("stale_sessions_expired")]: "5x29 45x40" },
      labels: zk1,
      summary: "zk-new: 40 sessions expired within five minutes",
    },
    { description: "one a minute", input: { [formatZk1Series("stale_sessions_expired")]: "0+0.25x60" } },
  ),
  ...createFiringAndSilentCases(
    "ZooKeeperLargeRequestsRejected",
    "5m",
    {
      description: "one",
      input: { [formatZk1Series("large_requests_rejected")]: "0x10 1x40" },
      labels: zk1,
      summary: "zk1: refused a large request, because too many were in progress",
    },
    { description: "none", input: { [formatZk1Series("large_requests_rejected")]: "0x40" } },
  ),
  ...createFiringAndSilentCases(
    "ZooKeeperGcPauses",
    "15m",
    {
      description: "1.5 s of every 15 in two collectors",
      input: {
        [formatZk1Series("jvm_gc_collection_seconds_sum", { gc: "young" })]: "0+0.75x80",
        [formatZk1Series("jvm_gc_collection_seconds_sum", { gc: "old" })]: "0+0.75x80",
      },
      labels: perHost,
      summary: "zk1: 10% of the time goes into garbage collection",
    },
    {
      description: "0.15 s of every 15",
      input: { [formatZk1Series("jvm_gc_collection_seconds_sum", { gc: "young" })]: "0+0.15x80" },
    },
  ),
  ...createFiringAndSilentCases(
    "ZooKeeperHeapNearlyFull",
    "20m",
    {
      description: "never below 90 of 100",
      input: {
        [formatZk1Series("jvm_memory_bytes_used", heap)]: "90x100",
        [formatZk1Series("jvm_memory_bytes_max", heap)]: "100x100",
      },
      labels: { ...zk1, ...heap },
      summary: "zk1: 90% of the heap in use after collections",
    },
    {
      description: "a saw-tooth up to 95",
      input: {
        [formatZk1Series("jvm_memory_bytes_used", heap)]: "95x10 20 95x20 20 95x20 20 95x40",
        [formatZk1Series("jvm_memory_bytes_max", heap)]: "100x100",
      },
    },
  ),
];
