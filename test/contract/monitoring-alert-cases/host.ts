/** Test cases for the host alerts in core/monitoring/alerts/host.ts. */
import {
  type AlertCase,
  getNodeExporterLabels,
  createFiringAndSilentCases,
  formatSeries,
  createSlowFiringAndSilentCases,
} from "./case";

const zk1 = getNodeExporterLabels("zk1");
const { ensemble, host, side, role } = zk1;
const disk = { ...zk1, device: "/dev/vda", fstype: "ext4", mountpoint: "/opt" };
const avail = formatSeries("node_filesystem_avail_bytes", disk);
const size = formatSeries("node_filesystem_size_bytes", disk);
const tmpfs = { ...disk, fstype: "tmpfs", mountpoint: "/run" };
const formatCpuIdleSeries = (cpu: string) =>
  formatSeries("node_cpu_seconds_total", { ...zk1, cpu, mode: "idle" });
const free = formatSeries("node_memory_MemAvailable_bytes", zk1);
const total = formatSeries("node_memory_MemTotal_bytes", zk1);

export const HOST_CASES = [
  ...createFiringAndSilentCases(
    "HostNotAnswering",
    "5m",
    {
      description: "the node exporter is gone",
      input: { [formatSeries("up", zk1)]: "0x40" },
      labels: zk1,
      summary: "zk1: the node exporter does not answer; the host may be down",
    },
    { description: "one scrape failed", input: { [formatSeries("up", zk1)]: "1x10 0 1x40" } },
  ),
  ...createFiringAndSilentCases(
    "HostCpuBusy",
    "20m",
    {
      description: "both CPUs idle 5 % of the time",
      input: { [formatCpuIdleSeries("0")]: "0+0.75x100", [formatCpuIdleSeries("1")]: "0+0.75x100" },
      labels: { ensemble, host, side, role } as Record<string, string>,
      summary: "zk1: CPU 95% busy",
    },
    {
      description: "one CPU of two is busy",
      input: { [formatCpuIdleSeries("0")]: "0+0.75x100", [formatCpuIdleSeries("1")]: "0+15x100" },
    },
  ),
  ...createFiringAndSilentCases(
    "HostMemoryLow",
    "10m",
    {
      description: "5 of 100 available",
      input: { [free]: "5x60", [total]: "100x60" },
      labels: zk1,
      summary: "zk1: 5% of the memory available",
    },
    { description: "15 of 100 available", input: { [free]: "15x60", [total]: "100x60" } },
  ),
  ...createFiringAndSilentCases(
    "HostDiskAlmostFull",
    "5m",
    {
      description: "8 of 100 left",
      input: { [avail]: "8x40", [size]: "100x40" },
      labels: disk,
      summary: "zk1: 8% left on /opt",
    },
    {
      description: "only a tmpfs is full",
      input: {
        [avail]: "40x40",
        [size]: "100x40",
        [formatSeries("node_filesystem_avail_bytes", tmpfs)]: "0x40",
        [formatSeries("node_filesystem_size_bytes", tmpfs)]: "100x40",
      },
    },
  ),
  ...createSlowFiringAndSilentCases(
    "HostDiskFullWithinADay",
    "7h",
    {
      description: "loses 2.4 of 100 an hour and has 43 left",
      input: { [avail]: "60-0.2x90", [size]: "100x90" },
      labels: disk,
      summary: "zk1: /opt will be full within a day",
    },
    {
      description: "loses as much, but is more than half empty",
      input: { [avail]: "95-0.2x90", [size]: "100x90" },
    },
  ),
  {
    alert: "HostDiskFullWithinADay",
    description: "a switchover has just filled the disk with its copy",
    interval: "5m",
    at: "2h",
    input: { [avail]: "60-1x30", [size]: "100x30" },
    fires: [],
  } satisfies AlertCase,
];
