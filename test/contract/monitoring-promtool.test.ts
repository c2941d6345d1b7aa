/**
 * Checks the generated files with Prometheus's own tool. The configuration and the rules are valid. Every alert fires
 * when it should and stays silent when it should, with the text that the person on call reads.
 */
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { stringify } from "yaml";
import { applyMonitoringDefaults, type MonitoringArgs } from "../../core/monitoring/args";
import { buildAlertGroups, buildMonitoringFiles, RULES_PATH } from "../../core/monitoring/files";
import { addTestAlert, TEST_ALERT_NAME } from "../../core/monitoring/test-alert";
import { AVAILABILITY_CASES } from "./monitoring-alert-cases/availability";
import { getEnsembleLabels, type AlertCase } from "./monitoring-alert-cases/case";
import { HOST_CASES } from "./monitoring-alert-cases/host";
import { LOAD_CASES } from "./monitoring-alert-cases/load";
import { MIGRATION_CASES } from "./monitoring-alert-cases/migration";
import { ANY_ALERT_FREE_MOMENTS, HEALTHY_MIGRATION } from "./monitoring-alert-cases/healthy-migration";
import { runPromtool } from "./prometheus-tools";

const PARTS: Readonly<Record<string, readonly AlertCase[]>> = {
  hosts: HOST_CASES,
  availability: AVAILABILITY_CASES,
  load: LOAD_CASES,
  migration: MIGRATION_CASES,
};
const CASES = Object.values(PARTS).flat();

const folder = mkdtempSync(join(tmpdir(), "monitoring-"));
const args: MonitoringArgs = {
  old: {
    ensemble: "zk-old",
    servers: { old1: "10.77.0.11" },
    role: "serving",
    metrics: { kind: "textfile" },
  },
  new: { ensemble: "zk-new", servers: { zk1: "fd00::21" }, role: "idle", metrics: { kind: "prometheus" } },
  // Prometheus would expand or reject these as templates.
  onCall: [{ name: "Ada", contact: "{{ $labels.host }}" }, { name: "{{{Grace}}" }],
  runbook: "https://wiki.example.com/{{team}}/alerts",
  directory: folder,
};
const monitoring = applyMonitoringDefaults(args);
const alerts = Object.values(buildAlertGroups(monitoring)).flat();

beforeAll(() => {
  for (const { path, content } of buildMonitoringFiles(args)) {
    mkdirSync(dirname(join(folder, path)), { recursive: true });
    writeFileSync(join(folder, path), content);
  }
});

afterAll(() => rmSync(folder, { recursive: true }));

test("the configuration, and the rules and targets that it names, are valid", async () => {
  const { code, output } = await runPromtool(
    "check",
    "config",
    "--lint=all",
    "--lint-fatal",
    join(folder, "prometheus.yml"),
  );
  expect({ code, output }).toEqual({
    code: 0,
    output: expect.stringContaining("1 rule files found") as string,
  });
});

test("the fragment of scrape jobs is a valid configuration by itself", async () => {
  expect(await runPromtool("check", "config", join(folder, "scrape/zookeeper.yml"))).toMatchObject({
    code: 0,
  });
});

test("promtool rejects a broken rule, which shows that the other checks can fail", async () => {
  const broken = join(folder, "broken.yml");
  writeFileSync(broken, "groups: [{ name: a, rules: [{ alert: A, expr: 'up ==' }] }]\n");
  expect(await runPromtool("check", "rules", broken)).toMatchObject({ code: 1 });
});

test("every alert has a case that fires and one that stays silent", () => {
  const listAlertNames = (fires: boolean) =>
    [
      ...new Set(
        CASES.filter((alertCase) => alertCase.fires.length > 0 === fires).map((alertCase) => alertCase.alert),
      ),
    ].sort();
  const all = alerts.map(({ name }) => name).sort();
  expect(listAlertNames(true)).toEqual(all);
  expect(listAlertNames(false)).toEqual(all);
});

describe.each(Object.entries(PARTS))(
  "every alert fires when it should, and only then: %s",
  (_part, cases) => {
    const intervals = [...new Set(cases.map(({ interval = "15s" }) => interval))];
    test.each(intervals)("evaluated every %s", async (every) => {
      const units = cases.filter(({ interval = "15s" }) => interval === every).map(toPromtoolTest);
      expect(await runPromtoolRuleTests(units, every)).toEqual(SUCCESS);
    });
  },
);

test("no alert fires in a healthy migration of a stopped 3.4 to a 3.7.1", async () => {
  const moments = ANY_ALERT_FREE_MOMENTS.flatMap((eval_time) =>
    alerts.map(({ name }) => ({ eval_time, alertname: name, exp_alerts: [] })),
  );
  const unit = {
    name: "healthy",
    interval: "15s",
    input_series: toInputSeries(HEALTHY_MIGRATION),
    alert_rule_test: moments,
  };
  expect(await runPromtoolRuleTests([unit], "15s")).toEqual(SUCCESS);
});

test("the test alert fires with the labels of a real one, and ends by itself", async () => {
  const rulesPath = join(folder, "rules-with-test.yml");
  const rules = readFileSync(join(folder, RULES_PATH), "utf8");
  writeFileSync(rulesPath, addTestAlert(rules, monitoring, new Date(600_000)));
  const firing = {
    exp_labels: { ...getEnsembleLabels("idle"), severity: "critical", on_call: "Ada, {{{Grace}}" },
    exp_annotations: {
      summary: "zk-new: this is only a test of the alerts",
      on_call: "Ada: {{ $labels.host }}; {{{Grace}}",
      runbook_url: "https://wiki.example.com/{{team}}/alerts#zookeepertestalert",
    },
  };
  const unit = {
    interval: "15s",
    input_series: toInputSeries(HEALTHY_MIGRATION),
    alert_rule_test: [
      { eval_time: "9m", alertname: TEST_ALERT_NAME, exp_alerts: [firing] },
      { eval_time: "11m", alertname: TEST_ALERT_NAME, exp_alerts: [] },
    ],
  };
  expect(await runPromtoolRuleTests([unit], "15s", rulesPath)).toEqual(SUCCESS);
});

/** The result of a successful promtool run. The output is matched too, so that a failing test shows promtool's diff. */
const SUCCESS = { code: 0, output: expect.stringContaining("SUCCESS") as string };

function runPromtoolRuleTests(
  tests: readonly unknown[],
  evaluation_interval: string,
  rulesPath = join(folder, RULES_PATH),
) {
  const path = join(folder, "tests.yml");
  const content = { rule_files: [rulesPath], evaluation_interval, tests };
  writeFileSync(path, stringify(content, { lineWidth: 0, aliasDuplicateObjects: false }));
  return runPromtool("test", "rules", path);
}

function toPromtoolTest({ alert: alertname, description, interval = "15s", input, at, fires }: AlertCase) {
  const alert = alerts.find(({ name }) => name === alertname);
  if (!alert) throw new Error(`no alert is called ${alertname}`);
  const exp_alerts = fires.map(({ labels, summary }) => ({
    exp_labels: { ...labels, severity: alert.severity, on_call: "Ada, {{{Grace}}" },
    exp_annotations: {
      summary,
      on_call: "Ada: {{ $labels.host }}; {{{Grace}}",
      runbook_url: `https://wiki.example.com/{{team}}/alerts#${alertname.toLowerCase()}`,
    },
  }));
  return {
    name: `${alertname}: ${description}`,
    interval,
    input_series: toInputSeries(input),
    alert_rule_test: [{ eval_time: at, alertname, exp_alerts }],
  };
}

function toInputSeries(input: AlertCase["input"]) {
  return Object.entries(input).map(([series, values]) => ({ series, values }));
}
