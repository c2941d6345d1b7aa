/**
 * The test alert: a rule that is appended to the generated ones, so that it takes the same way to the people on call. It stops
 * firing at a fixed time, so nothing has to be cleaned up, even if the command that has added it is killed.
 */
import { stringify } from "yaml";
import { toAlertRule, type Alert } from "./alert";
import type { Monitoring } from "./args";

export const TEST_ALERT_NAME = "ZooKeeperTestAlert";

/** The rest of the rules' file, from this line on, is the test alert. */
const MARKER = "# Added by pulumi-zookeeper test-alert.\n";

/** @param rules the text of the generated rules, whose last part is their list of groups. An earlier test alert is replaced */
export function addTestAlert(rules: string, monitoring: Monitoring, until: Date): string {
  const group = { name: "zookeeper-test", rules: [toAlertRule(buildTestAlert(until), monitoring)] };
  const listItem = stringify([group], { lineWidth: 0 }).replace(/^(?=.)/gm, "  ");
  return `${removeTestAlert(rules)}${MARKER}${listItem}`;
}

export function removeTestAlert(rules: string): string {
  const start = rules.indexOf(MARKER);
  return start === -1 ? rules : rules.slice(0, start);
}

function buildTestAlert(until: Date): Alert {
  // Counting the targets gives the alert the labels of a real one, and shows that Prometheus has the scrape jobs too.
  const ensemble = 'count by (ensemble, side, role) (up{job=~"zookeeper|zookeeper-hosts",side="new"})';
  return {
    name: TEST_ALERT_NAME,
    severity: "critical",
    expr: `${ensemble} and on () (vector(time()) < ${Math.ceil(until.getTime() / 1000)})`,
    for: "0s",
    summary: "{{ $labels.ensemble }}: this is only a test of the alerts",
  };
}
