import { parse } from "yaml";
import { Refusal } from "../../../core/engine/errors";
import { listMonitoringGaps, type MonitoringArgs } from "../../../core/monitoring/args";
import { buildMonitoringFiles } from "../../../core/monitoring/files";
import { BOTH_SIDES } from "./args";

interface Rules {
  groups: {
    name: string;
    rules: { alert?: string; labels?: Record<string, string>; annotations?: Record<string, string> }[];
  }[];
}

test("the same arguments give the same bytes", () => {
  expect(buildMonitoringFiles(BOTH_SIDES)).toEqual(buildMonitoringFiles(structuredClone(BOTH_SIDES)));
});

test("servers with a metrics port and all hosts are targets, with the labels that the rules read", () => {
  expect(parseGeneratedYaml(BOTH_SIDES, "targets/zookeeper-servers.yml")).toEqual([
    { targets: ["10.77.0.21:7000"], labels: { ensemble: "zk-new", host: "zk1", side: "new", role: "idle" } },
    { targets: ["[fd00::22]:7000"], labels: { ensemble: "zk-new", host: "zk2", side: "new", role: "idle" } },
  ]);
  expect(parseGeneratedYaml(BOTH_SIDES, "targets/zookeeper-hosts.yml")).toHaveLength(4);
});

test("a cutover changes only the target files", () => {
  const after: MonitoringArgs = {
    ...BOTH_SIDES,
    old: { ...BOTH_SIDES.old!, role: "stopped" },
    new: { ...BOTH_SIDES.new, role: "serving" },
  };
  const before = new Map(buildMonitoringFiles(BOTH_SIDES).map(({ path, content }) => [path, content]));
  const changed = buildMonitoringFiles(after).filter(({ path, content }) => before.get(path) !== content);
  expect(changed.map(({ path }) => path)).toEqual([
    "targets/zookeeper-servers.yml",
    "targets/zookeeper-hosts.yml",
  ]);
});

test("every alert has a severity, a summary, a link, and who is on call", () => {
  const rules = listAlertRules(BOTH_SIDES);
  expect(rules.length).toBeGreaterThan(25);
  for (const { alert = "", labels, annotations } of rules) {
    expect(labels).toMatchObject({
      severity: expect.stringMatching(/^(critical|warning)$/) as string,
      on_call: "Ada, Grace",
    });
    expect(annotations).toEqual({
      summary: expect.stringMatching(/\S/) as string,
      runbook_url: `docs/guides/alerts.md#${alert.toLowerCase()}`,
      on_call: "Ada: +44 20 7946 0000; Grace",
    });
  }
});

test("an unmonitored side is reported, and gets no rules that could never fire", () => {
  const blind: MonitoringArgs = {
    ...BOTH_SIDES,
    new: { ...BOTH_SIDES.new, metrics: { kind: "none" }, nodeExporter: false },
    old: undefined,
  };
  expect(listAlertRules(blind)).toEqual([]);
  expect(listMonitoringGaps(blind)).toHaveLength(2);
  expect(listMonitoringGaps(BOTH_SIDES)).toEqual([]);
});

test("JVM rules need JVM metrics, and textfile rules need a textfile side", () => {
  const listAlertNames = (args: MonitoringArgs) => listAlertRules(args).map(({ alert }) => alert);
  const without: MonitoringArgs = {
    ...BOTH_SIDES,
    old: undefined,
    new: { ...BOTH_SIDES.new, metrics: { kind: "prometheus", exportJvmInfo: false } },
  };
  expect(listAlertNames(BOTH_SIDES)).toEqual(
    expect.arrayContaining(["ZooKeeperGcPauses", "ZooKeeperTextfileStale"]),
  );
  expect(listAlertNames(without)).not.toContain("ZooKeeperGcPauses");
  expect(listAlertNames(without)).not.toContain("ZooKeeperTextfileStale");
  expect(listAlertNames({ ...without, maxClientCnxns: 0 })).not.toContain("ZooKeeperConnectionsNearLimit");
});

test("the hosts of a textfile side get the script and their own line for cron", () => {
  const paths = buildMonitoringFiles(BOTH_SIDES).map(({ path }) => path);
  expect(paths.filter((path) => path.startsWith("textfile/"))).toEqual([
    "textfile/zookeeper-srvr.sh",
    "textfile/old1.cron",
    "textfile/old2.cron",
  ]);
});

describe("invalid arguments are refused with all their problems", () => {
  const listProblemLocations = (args: MonitoringArgs): string[] => {
    try {
      buildMonitoringFiles(args);
    } catch (error) {
      if (error instanceof Refusal) return error.problems.map(({ where }) => where);
      throw error;
    }
    return [];
  };
  test.each<[string, MonitoringArgs, string[]]>([
    ["no server", { ...BOTH_SIDES, new: { ...BOTH_SIDES.new, servers: {} } }, ["monitoring.new.servers"]],
    [
      "an address that a shell or Prometheus would read otherwise",
      { ...BOTH_SIDES, old: { ...BOTH_SIDES.old!, servers: { old1: "10.77.0.11; reboot" } } },
      ["monitoring.old.servers.old1"],
    ],
    [
      "a text file that nobody serves",
      { ...BOTH_SIDES, old: { ...BOTH_SIDES.old!, nodeExporter: false } },
      ["monitoring.old"],
    ],
    [
      "one name for two ensembles",
      { ...BOTH_SIDES, old: { ...BOTH_SIDES.old!, ensemble: "zk-new" } },
      ["monitoring.old.ensemble"],
    ],
    ["two serving sides", { ...BOTH_SIDES, new: { ...BOTH_SIDES.new, role: "serving" } }, ["monitoring"]],
    [
      "an empty name, and a contact of two lines",
      {
        ...BOTH_SIDES,
        onCall: [
          { name: "" },
          { name: "Ada", contact: "ada@example.com\n+44 20 7946 0000" },
          { name: "Grace" },
        ],
      },
      ["monitoring.onCall[0]", "monitoring.onCall[1]"],
    ],
  ])("%s", (_title, args, places) => {
    expect(listProblemLocations(args)).toEqual(places);
  });
});

function parseGeneratedYaml(args: MonitoringArgs, path: string): unknown {
  const file = buildMonitoringFiles(args).find((candidate) => candidate.path === path);
  if (!file) throw new Error(`no ${path}`);
  return parse(file.content);
}

function listAlertRules(args: MonitoringArgs) {
  return (parseGeneratedYaml(args, "rules/zookeeper.yml") as Rules).groups
    .flatMap(({ rules }) => rules)
    .filter(({ alert }) => alert);
}
