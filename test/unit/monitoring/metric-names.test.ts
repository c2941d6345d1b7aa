/** Rules and panels may use only metrics that real servers export, because an alert on a missing metric never fires. */
import { RECORDING_RULES } from "../../../core/monitoring/recording";
import { renderTextfileScript } from "../../../core/monitoring/textfile";
import { BOTH_SIDES } from "./args";
import { listAllQueries, findQueryMetricNames, readRecordedMetricNames } from "./metric-names";

const HOSTS = "node-exporter-1.5.0.prom";
/** Metrics that Prometheus itself generates for every target, and that therefore appear in no recording. */
const BY_PROMETHEUS = ["up"];
const RECORDED = RECORDING_RULES.map(({ record }) => record);
const QUERIES = listAllQueries(BOTH_SIDES);

describe.each(["3.7.1", "3.6.3"])("ZooKeeper %s", (version) => {
  const known = new Set([
    ...readRecordedMetricNames(
      `zookeeper-${version}-leader.prom`,
      `zookeeper-${version}-follower.prom`,
      HOSTS,
    ),
    ...BY_PROMETHEUS,
    ...RECORDED,
  ]);
  test.each(QUERIES)("%s uses only metrics that exist", (_place, expr) => {
    const names = findQueryMetricNames(expr);
    expect(names).not.toEqual([]);
    expect(names.filter((name) => !known.has(name))).toEqual([]);
  });
});

test("a metric that no server exports is detected", () => {
  const known = readRecordedMetricNames("zookeeper-3.7.1-leader.prom");
  expect(
    findQueryMetricNames('sum by (ensemble) (rate(zk_no_such_metric{role="serving"}[5m])) > 0').filter(
      (name) => !known.has(name),
    ),
  ).toEqual(["zk_no_such_metric"]);
});

test("only a serving server exports quorum_size, and only a leader exports leader_uptime", () => {
  expect(readRecordedMetricNames("zookeeper-3.7.1-no-quorum.prom").has("quorum_size")).toBe(false);
  expect(readRecordedMetricNames("zookeeper-3.7.1-follower.prom").has("quorum_size")).toBe(true);
  expect(readRecordedMetricNames("zookeeper-3.7.1-follower.prom").has("leader_uptime")).toBe(false);
  expect(readRecordedMetricNames("zookeeper-3.7.1-leader.prom").has("leader_uptime")).toBe(true);
});

test("the text file's names are the ones that the node exporter served", () => {
  const known = readRecordedMetricNames(HOSTS);
  const names = new Set(renderTextfileScript().match(/zookeeper_srvr_\w+/g));
  expect([...names.difference(known)]).toEqual([]);
  expect(names.size).toBe(5);
});
