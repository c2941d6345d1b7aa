/**
 * Recording rules: sums that several alerts and charts use.
 *
 * A ZooKeeper server without quorum still answers on its metrics port, but without some gauges (`quorum_size`,
 * `znode_count`, …). Only the leader has `leader_uptime`. (Recorded from a real 3.7.1: test/unit/monitoring/recorded.)
 * So the rules count the servers that have a gauge. A count of none must be 0 and not missing, since an alert cannot
 * compare a missing series. `ZERO_PER_ENSEMBLE` supplies that 0, with the labels of each ensemble.
 *
 * An ensemble of one server normally runs standalone. It then has neither of those two gauges, and makes no proposals.
 */

export interface RecordingRule {
  readonly record: string;
  readonly expr: string;
}

const GROUP_BY = "by (ensemble, side, role)";
const ZERO_PER_ENSEMBLE = `(0 * count ${GROUP_BY} (up{job="zookeeper"}))`;
const IS_ONLY_SERVER = "on (ensemble) (zookeeper:servers:count == 1)";

/** Has a series for each server that accepts writes. In a larger ensemble, a read-only server has `znode_count` too. */
export const SERVING_SERVERS = `(quorum_size or (znode_count and ${IS_ONLY_SERVER}))`;

export const RECORDING_RULES: readonly RecordingRule[] = [
  { record: "zookeeper:servers:count", expr: `count ${GROUP_BY} (up{job="zookeeper"})` },
  { record: "zookeeper:serving:count", expr: `count ${GROUP_BY} ${SERVING_SERVERS} or ${ZERO_PER_ENSEMBLE}` },
  { record: "zookeeper:leaders:count", expr: `count ${GROUP_BY} (leader_uptime) or ${ZERO_PER_ENSEMBLE}` },
  {
    record: "zookeeper:clients:sum",
    expr: `sum ${GROUP_BY} (num_alive_connections) or sum ${GROUP_BY} (zookeeper_srvr_clients)`,
  },
  {
    // Only the leader counts proposals. With `srvr` alone, the lower half of the zxid is used: it grows by one with
    // each write.
    record: "zookeeper:writes:rate2m",
    expr: [
      `sum ${GROUP_BY} (rate(updatelatency_count[2m]) and ${IS_ONLY_SERVER})`,
      `sum ${GROUP_BY} (rate(proposal_count[2m]))`,
      `max ${GROUP_BY} (rate(zookeeper_srvr_zxid_counter[2m]))`,
    ].join(" or "),
  },
  {
    record: "zookeeper:znodes:max",
    expr: `max ${GROUP_BY} (znode_count) or max ${GROUP_BY} (zookeeper_srvr_znodes)`,
  },
  { record: "zookeeper:data_bytes:max", expr: `max ${GROUP_BY} (approximate_data_size)` },
  { record: "zookeeper:fsync_ms:mean5m", expr: "rate(fsynctime_sum[5m]) / rate(fsynctime_count[5m])" },
];
