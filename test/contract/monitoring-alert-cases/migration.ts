/**
 * Alerts about the inactive ensemble: see core/monitoring/alerts/migration.ts. The old ensemble reports through a text
 * file, as 3.4 does.
 */
import {
  getEnsembleLabels,
  getNodeExporterLabels,
  createFiringAndSilentCases,
  formatSeries,
  getServerLabels,
} from "./case";

const old1 = getNodeExporterLabels("old1", "stopped", "old");
const oldServing = getNodeExporterLabels("old1", "serving", "old");
const newIdle = getServerLabels("zk1", "idle");
const textfile = { ...oldServing, file: "/var/lib/prometheus/node-exporter/zookeeper-srvr.prom" };

export const MIGRATION_CASES = [
  ...createFiringAndSilentCases(
    "ZooKeeperClientOnUnusedEnsemble",
    "5m",
    {
      description: "two clients on a fenced 3.4",
      input: { [formatSeries("zookeeper_srvr_clients", old1)]: "2x40" },
      labels: old1,
      summary: "old1: 2 clients on zk-old, which is out of use (stopped)",
    },
    {
      description: "the same clients before the switchover",
      input: {
        [formatSeries("zookeeper_srvr_clients", oldServing)]: "2x40",
        [formatSeries("num_alive_connections", newIdle)]: "0x40",
      },
    },
  ),
  ...createFiringAndSilentCases(
    "ZooKeeperClientOnUnusedEnsemble",
    "5m",
    {
      description: "a client that is early on the new side",
      input: { [formatSeries("num_alive_connections", newIdle)]: "1x40" },
      labels: newIdle,
      summary: "zk1: 1 clients on zk-new, which is out of use (idle)",
    },
    {
      description: "a client that was connected for a minute",
      input: { [formatSeries("num_alive_connections", newIdle)]: "0x10 1x4 0x40" },
    },
  ),
  ...createFiringAndSilentCases(
    "ZooKeeperWritesOnUnusedEnsemble",
    "10m",
    {
      description: "the zxid of the old side grows",
      input: { [formatSeries("zookeeper_srvr_zxid_counter", old1)]: "500+1x60" },
      labels: getEnsembleLabels("stopped", "old"),
      summary: "zk-old is out of use (stopped) and is written to: these writes will be lost",
    },
    {
      description: "the zxid stands still after the switchover",
      input: {
        [formatSeries("zookeeper_srvr_zxid_counter", oldServing)]: "500+1x10 stale",
        [formatSeries("zookeeper_srvr_zxid_counter", old1)]: "_x11 511x60",
      },
    },
  ),
  ...createFiringAndSilentCases(
    "ZooKeeperWritesOnUnusedEnsemble",
    "10m",
    {
      description: "writes on a new side after a roll back",
      input: { [formatSeries("proposal_count", newIdle)]: "0+3x60" },
      labels: getEnsembleLabels("idle"),
      summary: "zk-new is out of use (idle) and is written to: these writes will be lost",
    },
    { description: "one probe write", input: { [formatSeries("proposal_count", newIdle)]: "7x12 8x60" } },
  ),
  ...createFiringAndSilentCases(
    "ZooKeeperStoppedServerRuns",
    "5m",
    {
      description: "one old server was restarted, and has no quorum",
      input: {
        [formatSeries("zookeeper_srvr_up", old1)]: "0x40",
        [formatSeries("zookeeper_srvr_clients", old1)]: "_x8 0x40",
      },
      labels: old1,
      summary: "old1: a server of zk-old is running, although it was stopped for the cutover",
    },
    { description: "it stays down", input: { [formatSeries("zookeeper_srvr_up", old1)]: "0x40" } },
  ),
  ...createFiringAndSilentCases(
    "ZooKeeperTextfileStale",
    "20m",
    {
      description: "written at the start and never again",
      input: { [formatSeries("node_textfile_mtime_seconds", textfile)]: "0x100" },
      labels: textfile,
      summary: "old1: the numbers of zk-old are missing, or older than five minutes",
    },
    {
      description: "written every minute",
      input: { [formatSeries("node_textfile_mtime_seconds", textfile)]: "0+15x100" },
    },
  ),
  ...createFiringAndSilentCases(
    "ZooKeeperTextfileStale",
    "5m",
    {
      description: "the script was never installed, or the exporter cannot read its file",
      input: { [formatSeries("up", oldServing)]: "1x40" },
      labels: oldServing,
      summary: "old1: the numbers of zk-old are missing, or older than five minutes",
    },
    {
      description: "a host whose server has a metrics port",
      input: { [formatSeries("up", getNodeExporterLabels("zk1"))]: "1x40" },
    },
  ),
  ...createFiringAndSilentCases(
    "ZooKeeperWritesOnUnusedEnsemble",
    "10m",
    {
      description: "writes on a standalone server, which makes no proposals",
      input: {
        [formatSeries("up", newIdle)]: "1x60",
        [formatSeries("proposal_count", newIdle)]: "0x60",
        [formatSeries("updatelatency_count", newIdle)]: "0+3x60",
      },
      labels: getEnsembleLabels("idle"),
      summary: "zk-new is out of use (idle) and is written to: these writes will be lost",
    },
    {
      description: "no writes on a standalone server",
      input: {
        [formatSeries("up", newIdle)]: "1x60",
        [formatSeries("updatelatency_count", newIdle)]: "3x60",
      },
    },
  ),
  ...createFiringAndSilentCases(
    "ZooKeeperServerDoesNotAnswer",
    "5m",
    {
      description: "a serving 3.4 is silent",
      input: { [formatSeries("zookeeper_srvr_up", oldServing)]: "0x40" },
      labels: { ...oldServing, announced: "true" },
      summary: "old1 (zk-old): ZooKeeper does not answer srvr, or has no quorum",
    },
    { description: "a stopped 3.4 is silent", input: { [formatSeries("zookeeper_srvr_up", old1)]: "0x40" } },
  ),
];
