/**
 * A migration without a fault, as Prometheus sees it: 20 minutes before, a pause of a minute, 20 minutes after.
 *
 * The old side is a 3.4 that is monitored by text file. Its role is first serving, then stopped. The new side is first
 * idle. Then it is stopped, emptied, started with the data, and serves. The role is a label of the targets, so each
 * side has two sets of series. The first set ends with `stale`, as in Prometheus when a target is gone.
 */
import { getNodeExporterLabels, formatSeries, getServerLabels } from "./case";

/** Numbers of samples before and during the pause, one every 15 s. */
const SAMPLES_BEFORE = 80;
const PAUSE_SAMPLES = 4;
const HOSTS = ["1", "2", "3"];

const formatSamplesBeforePause = (values: string) => `${values}x${SAMPLES_BEFORE - 1} stale`;
const formatSamplesAfterPause = (values: string) => `_x${SAMPLES_BEFORE + PAUSE_SAMPLES} ${values}x100`;

export const HEALTHY_MIGRATION: Readonly<Record<string, string>> = Object.assign(
  {},
  ...HOSTS.map((n) => ({ ...buildOldSideSeries(`old${n}`), ...buildNewSideSeries(`zk${n}`, n === "1") })),
);

/** The times before, during and after the write pause at which no alert may fire. */
export const ANY_ALERT_FREE_MOMENTS = [
  "5m",
  "15m",
  "19m",
  "20m",
  "20m30s",
  "21m",
  "22m",
  "23m",
  "25m",
  "30m",
  "40m",
];

function buildOldSideSeries(host: string): Record<string, string> {
  const serving = getNodeExporterLabels(host, "serving", "old");
  const stopped = getNodeExporterLabels(host, "stopped", "old");
  const file = "zookeeper-srvr.prom";
  return {
    [formatSeries("up", serving)]: formatSamplesBeforePause("1"),
    [formatSeries("up", stopped)]: formatSamplesAfterPause("1"),
    [formatSeries("node_textfile_mtime_seconds", { ...serving, file })]: formatSamplesBeforePause("0+15"),
    [formatSeries("node_textfile_mtime_seconds", { ...stopped, file })]: formatSamplesAfterPause("1260+15"),
    [formatSeries("zookeeper_srvr_up", serving)]: formatSamplesBeforePause("1"),
    [formatSeries("zookeeper_srvr_up", stopped)]: formatSamplesAfterPause("0"),
    [formatSeries("zookeeper_srvr_clients", serving)]: formatSamplesBeforePause("2"),
    [formatSeries("zookeeper_srvr_zxid_counter", serving)]: `1000+5x${SAMPLES_BEFORE - 1} stale`,
  };
}

function buildNewSideSeries(host: string, leads: boolean): Record<string, string> {
  const idle = getServerLabels(host, "idle");
  const serving = getServerLabels(host, "serving");
  return {
    [formatSeries("up", idle)]: formatSamplesBeforePause("1"),
    [formatSeries("up", serving)]: formatSamplesAfterPause("1"),
    [formatSeries("quorum_size", idle)]: formatSamplesBeforePause("3"),
    [formatSeries("quorum_size", serving)]: formatSamplesAfterPause("3"),
    [formatSeries("num_alive_connections", idle)]: formatSamplesBeforePause("0"),
    [formatSeries("num_alive_connections", serving)]: formatSamplesAfterPause("2"),
    [formatSeries("znode_count", idle)]: formatSamplesBeforePause("5"),
    [formatSeries("znode_count", serving)]: formatSamplesAfterPause("20134"),
    [formatSeries("proposal_count", idle)]: formatSamplesBeforePause("4"),
    [formatSeries("proposal_count", serving)]: `_x${SAMPLES_BEFORE + PAUSE_SAMPLES} 1+5x100`,
    ...(leads
      ? {
          [formatSeries("leader_uptime", idle)]: `0+15000x${SAMPLES_BEFORE - 1} stale`,
          [formatSeries("leader_uptime", serving)]: `_x${SAMPLES_BEFORE + PAUSE_SAMPLES} 0+15000x100`,
          [formatSeries("synced_followers", idle)]: formatSamplesBeforePause("2"),
          [formatSeries("synced_followers", serving)]: formatSamplesAfterPause("2"),
        }
      : {}),
  };
}
