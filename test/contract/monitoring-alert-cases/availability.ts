/** Test cases for the alerts about quorum, leader and data in core/monitoring/alerts/availability.ts. */
import { getEnsembleLabels, createFiringAndSilentCases, formatSeries, getServerLabels } from "./case";

const [zk1, zk2, zk3] = [getServerLabels("zk1"), getServerLabels("zk2"), getServerLabels("zk3")];
const all = [zk1, zk2, zk3];

/** Builds the same series for each of several servers. */
function buildServerSeries(
  name: string,
  servers: readonly Record<string, string>[],
  values: string,
): Record<string, string> {
  return Object.fromEntries(servers.map((labels) => [formatSeries(name, labels), values]));
}

const allUp = buildServerSeries("up", all, "1x40");

export const AVAILABILITY_CASES = [
  ...["ZooKeeperServerNotServing", "ZooKeeperQuorumLost", "ZooKeeperNoLeader"].map((alert) => ({
    alert,
    at: "5m",
    description: "a standalone server, which has neither a quorum nor a leader",
    input: { ...buildServerSeries("up", [zk1], "1x40"), ...buildServerSeries("znode_count", [zk1], "5x40") },
    fires: [],
  })),
  ...createFiringAndSilentCases(
    "ZooKeeperServerDown",
    "5m",
    {
      description: "one of three does not answer",
      input: { ...buildServerSeries("up", [zk1, zk2], "1x40"), ...buildServerSeries("up", [zk3], "0x40") },
      labels: { ...zk3, announced: "true" },
      summary: "zk3 (zk-new): the ZooKeeper process does not answer",
    },
    {
      description: "a server that was stopped on purpose",
      input: buildServerSeries("up", [getServerLabels("zk3", "stopped")], "0x40"),
    },
  ),
  ...createFiringAndSilentCases(
    "ZooKeeperServerNotServing",
    "5m",
    {
      description: "zk3 answers without the gauges of a serving server",
      input: { ...allUp, ...buildServerSeries("quorum_size", [zk1, zk2], "3x40") },
      labels: { ...zk3, announced: "true" },
      summary: "zk3 (zk-new): runs, but has no quorum to serve with",
    },
    {
      description: "an election of half a minute",
      input: {
        ...allUp,
        ...buildServerSeries("quorum_size", [zk1, zk2], "3x40"),
        ...buildServerSeries("quorum_size", [zk3], "3x16 stale _ 3x40"),
      },
    },
  ),
  ...createFiringAndSilentCases(
    "ZooKeeperQuorumLost",
    "5m",
    {
      description: "none of three serves",
      input: allUp,
      labels: { ...getEnsembleLabels(), announced: "true" },
      summary: "zk-new: 0 servers serve, which is no majority; nothing can be written",
    },
    {
      description: "two of three serve",
      input: { ...allUp, ...buildServerSeries("quorum_size", [zk1, zk2], "3x40") },
    },
  ),
  ...createFiringAndSilentCases(
    "ZooKeeperNoLeader",
    "5m",
    {
      description: "two servers run without a leader",
      input: buildServerSeries("up", [zk1, zk2], "1x40"),
      labels: { ...getEnsembleLabels(), announced: "true" },
      summary: "zk-new: no server leads",
    },
    {
      description: "zk1 leads",
      input: { ...allUp, ...buildServerSeries("leader_uptime", [zk1], "0+15000x40") },
    },
  ),
  ...createFiringAndSilentCases(
    "ZooKeeperTwoLeaders",
    "5m",
    {
      description: "zk1 and zk2 lead",
      input: { ...allUp, ...buildServerSeries("leader_uptime", [zk1, zk2], "0+15000x40") },
      labels: getEnsembleLabels(),
      summary: "zk-new: 2 servers lead at once",
    },
    {
      description: "two ensembles with a leader each",
      input: {
        ...allUp,
        ...buildServerSeries("leader_uptime", [zk1, getServerLabels("zk9", "idle", "old")], "0+15000x40"),
      },
    },
  ),
  ...createFiringAndSilentCases(
    "ZooKeeperFollowersOutOfSync",
    "5m",
    {
      description: "one follower of two",
      input: {
        ...buildServerSeries("synced_followers", [zk1], "1x40"),
        ...buildServerSeries("quorum_size", all, "3x40"),
      },
      labels: { ...zk1, announced: "true" },
      summary: "zk-new: only 1 followers keep up with the leader zk1",
    },
    {
      description: "both followers",
      input: {
        ...buildServerSeries("synced_followers", [zk1], "2x40"),
        ...buildServerSeries("quorum_size", all, "3x40"),
      },
    },
  ),
  ...createFiringAndSilentCases(
    "ZooKeeperDigestMismatch",
    "5m",
    {
      description: "one mismatch",
      input: buildServerSeries("digest_mismatches_count", [zk2], "0x8 1x40"),
      labels: zk2,
      summary: "zk2 (zk-new): its data differs from the leader's",
    },
    { description: "none", input: buildServerSeries("digest_mismatches_count", all, "0x40") },
  ),
  ...createFiringAndSilentCases(
    "ZooKeeperUnrecoverableError",
    "5m",
    {
      description: "one error",
      input: buildServerSeries("unrecoverable_error_count", [zk2], "0x8 1x40"),
      labels: zk2,
      summary: "zk2 (zk-new): a thread died of an error",
    },
    {
      description: "a restart takes the count back to zero",
      input: buildServerSeries("unrecoverable_error_count", [zk2], "1x8 0x40"),
    },
  ),
];
