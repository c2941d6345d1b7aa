/**
 * Alerts for an ensemble that does not work: process, quorum, leader, followers, equal data.
 *
 * Each alert waits longer than a typical write pause. Alerts that a longer pause would trigger are marked `announced`.
 */
import { RUNNING_SELECTOR, type Alert } from "../alert";
import { SERVING_SERVERS } from "../recording";

export function buildAvailabilityAlerts(): Alert[] {
  return [
    {
      name: "ZooKeeperServerDown",
      severity: "critical",
      expr: `up{job="zookeeper",${RUNNING_SELECTOR}} == 0`,
      for: "1m",
      summary: "{{ $labels.host }} ({{ $labels.ensemble }}): the ZooKeeper process does not answer",
      announced: true,
    },
    {
      // The process answers, but lacks the gauges that only a serving server has.
      name: "ZooKeeperServerNotServing",
      severity: "critical",
      expr: `(up{job="zookeeper",${RUNNING_SELECTOR}} == 1) unless on (instance) ${SERVING_SERVERS}`,
      for: "1m",
      summary: "{{ $labels.host }} ({{ $labels.ensemble }}): runs, but has no quorum to serve with",
      announced: true,
    },
    {
      name: "ZooKeeperQuorumLost",
      severity: "critical",
      expr: `zookeeper:serving:count{${RUNNING_SELECTOR}} <= zookeeper:servers:count / 2`,
      for: "1m",
      summary:
        "{{ $labels.ensemble }}: {{ $value }} servers serve, which is no majority; nothing can be written",
      announced: true,
    },
    {
      // A standalone server is no leader, and needs none.
      name: "ZooKeeperNoLeader",
      severity: "critical",
      expr: `zookeeper:leaders:count{${RUNNING_SELECTOR}} == 0 and zookeeper:servers:count > 1`,
      for: "1m",
      summary: "{{ $labels.ensemble }}: no server leads",
      announced: true,
    },
    {
      // `for` exceeds a scrape interval, because just after an election the old leader may still be shown beside the
      // new one.
      name: "ZooKeeperTwoLeaders",
      severity: "critical",
      expr: "zookeeper:leaders:count > 1",
      for: "1m",
      summary: "{{ $labels.ensemble }}: {{ $value }} servers lead at once",
    },
    {
      name: "ZooKeeperFollowersOutOfSync",
      severity: "critical",
      expr: "synced_followers < quorum_size - 1",
      for: "2m",
      summary:
        "{{ $labels.ensemble }}: only {{ $value }} followers keep up with the leader {{ $labels.host }}",
      announced: true,
    },
    {
      name: "ZooKeeperDigestMismatch",
      severity: "critical",
      expr: "increase(digest_mismatches_count[15m]) > 0",
      for: "0s",
      summary: "{{ $labels.host }} ({{ $labels.ensemble }}): its data differs from the leader's",
    },
    {
      name: "ZooKeeperUnrecoverableError",
      severity: "critical",
      expr: "increase(unrecoverable_error_count[15m]) > 0",
      for: "0s",
      summary: "{{ $labels.host }} ({{ $labels.ensemble }}): a thread died of an error",
    },
  ];
}
