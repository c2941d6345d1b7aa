/** A stack adopts an installed ensemble, or opens one whose records are lost or damaged. */
import "./operator";
import { setProgressSink } from "../../../core/migration/session/progress";
import type { Properties } from "../../../providers/lifecycle/lifecycle";
import { EMPTY_STATE, FakeEngine } from "../../fake-engine";
import { createEmptyCluster, getMembers, type Cluster } from "./cluster";
import { createConfiguration } from "./explorer/configuration";
import { buildProgram } from "./explorer/program";
import { DEFAULT_TOPOLOGY } from "./explorer/sequence";
import { OperatorProcess } from "./operator-process";

const THREE = ["zk-new1", "zk-new2", "zk-new3"];
const SETTINGS = {
  tickTime: 3000,
  logDir: "/srv/log/zookeeper",
  zooCfg: { extendedTypesEnabled: true, snapCount: 5000, maxClientCnxns: 0 },
  jvm: { initialHeap: "256m", maxHeap: "512m", flags: ["-Djute.maxbuffer=4194304", "-XX:+UseG1GC"] },
  log4j: { level: "WARN", maxFileSize: "10MB", maxBackupIndex: 3 },
};
const UNKNOWN_OWNER = { takeOverFrom: "owner@unknown" };

let cluster: Cluster;

function openStack(name: string) {
  const engine = new FakeEngine(EMPTY_STATE, { save: () => undefined });
  return (changes: Properties = {}, machines = THREE) => {
    const members = Object.fromEntries(machines.map((machine) => [machine, machine]));
    const configuration = { ...createConfiguration(3, false), members, hasSource: false };
    const program = buildProgram(cluster, DEFAULT_TOPOLOGY, configuration).map((resource) => ({
      ...resource,
      inputs: { ...resource.inputs, ...changes, selfUrn: `urn:pulumi:${name}::zk::type::ensemble` },
    }));
    return new OperatorProcess(cluster, {})
      .run(() => engine.up(program, { isPreview: false }))
      .then(
        () => "succeeded",
        (error: Error) => error.message,
      );
  };
}

async function install(settings: Properties = SETTINGS) {
  cluster = createEmptyCluster({ targetHosts: 4 });
  const up = openStack("first");
  expect(await up(settings)).toBe("succeeded");
  return up;
}

function readFiles(host: string): string {
  const { disk } = cluster.servers.find(({ name }) => name === host)!;
  const paths = disk.listByAge(/\/conf\/(zoo\.cfg|java\.env|log4j\.properties|logback\.xml)$/);
  return paths
    .toSorted()
    .map((path) => String(disk.read(path)))
    .join("");
}

const observe = () =>
  getMembers(cluster, "target").map(({ name, process }) => [process?.identity, readFiles(name)]);

function editFiles(pattern: RegExp, edit: (text: string) => string | undefined, hosts = THREE): void {
  for (const { disk } of cluster.servers.filter(({ name }) => hosts.includes(name)))
    for (const path of disk.listByAge(pattern)) {
      const text = edit(String(disk.read(path)));
      disk.remove(path);
      if (text !== undefined) disk.write(path, text);
    }
}

const loseRecords = () => editFiles(/\/ensemble-\w+\/[^/]+$/, () => undefined);
const findOwner = async () => ({
  takeOverFrom: /takeOverFrom: (\S+@\w+)/.exec(await openStack("asking")())![1],
});

beforeAll(() => setProgressSink(() => undefined));

describe.each([
  ["with its records", false],
  ["without any record", true],
])("an adoption %s", (_, areRecordsLost) => {
  async function adopt() {
    await install();
    if (areRecordsLost) loseRecords();
    const before = observe();
    const up = openStack("second");
    expect(await up(await findOwner())).toBe("succeeded");
    expect(observe()).toEqual(before);
    return up;
  }

  test("changes nothing, and its settings reach a new member after takeOverFrom is gone", async () => {
    const up = await adopt();
    const listSettings = (host: string) =>
      readFiles(host)
        .split(/\s/)
        .filter((word) => !word.startsWith("server."))
        .toSorted();
    const before = listSettings("zk-new1");
    expect(await up({}, [...THREE, "zk-new4"])).toBe("succeeded");
    expect([listSettings("zk-new1"), listSettings("zk-new4")]).toEqual([before, before]);
  });

  test("gives way to a setting that the user states or excludes, even to a default", async () => {
    const up = await adopt();
    const stated = { logDir: "/var/log/zookeeper", log4j: { level: "INFO" }, jvm: { maxHeap: "640m" } };
    expect(await up({ ...stated, notInherited: ["snapCount", "-XX:UseG1GC"] })).toBe("succeeded");
    const files = readFiles("zk-new1");
    for (const text of [
      "DIR='/var/log/zookeeper'",
      "'INFO,",
      "-Xms256m -Xmx640m",
      "maxbuffer=4194304",
      "10MB",
    ])
      expect(files).toContain(text);
    expect(files).not.toMatch(/snapCount|UseG1GC/);
  });
});

test("a setting that the adopting stack has stated goes when the user removes it", async () => {
  await install();
  const [up, owner] = [openStack("second"), await findOwner()];
  expect(await up({ ...SETTINGS, ...owner })).toBe("succeeded");
  expect(await up({ ...SETTINGS, ...owner, zooCfg: {} })).toBe("succeeded");
  expect(readFiles("zk-new1")).not.toContain("snapCount");
});

test("a stack that takes its ensemble back keeps what the other stack has set", async () => {
  const first = await install({});
  expect(await openStack("second")({ ...(await findOwner()), zooCfg: { snapCount: 5000 } })).toBe(
    "succeeded",
  );
  expect(await first(await findOwner())).toBe("succeeded");
  expect(await first({ tickTime: 3000 })).toBe("succeeded");
  expect(readFiles("zk-new1")).toContain("snapCount=5000");
});

test.each([
  ["superDigest", { secretSettings: { "DigestAuthenticationProvider.superDigest": "super:c2VjcmV0" } }],
  ["-javaagent", { jvm: { flags: ["-javaagent:/opt/agent.jar"] } }],
])("%s is not adopted, and must be stated or given up", async (name, settings) => {
  await install(settings);
  loseRecords();
  const before = observe();
  const refusal = await openStack("second")(UNKNOWN_OWNER);
  expect(refusal).toMatch(new RegExp(`${name}.*\\[installed-settings-not-adopted\\]`, "s"));
  expect(refusal).not.toContain("c2VjcmV0");
  expect([await openStack("second")({ ...UNKNOWN_OWNER, ...settings }), observe()]).toEqual([
    "succeeded",
    before,
  ]);

  loseRecords();
  const notInherited = /notInherited: \[(.*?)\]/.exec(refusal)![1]!.split(", ");
  expect(await openStack("third")({ ...UNKNOWN_OWNER, notInherited })).toBe("succeeded");
  expect(readFiles("zk-new1")).not.toContain(name);
});

test("an adoption does not turn the metrics on unasked", async () => {
  await install();
  const before = observe();
  const refusal = await openStack("second")({ ...(await findOwner()), metrics: undefined });
  expect(refusal).toMatch(/set metrics, .*\[installed-settings-not-adopted\]/s);
  expect(observe()).toEqual(before);
});

test("one member's edited files do not decide for the others", async () => {
  await install({});
  const before = readFiles("zk-new2");
  editFiles(/\/java\.env$/, (text) => text.replaceAll("/var/log/zookeeper", "/srv/other"), ["zk-new1"]);
  expect(await openStack("second")(await findOwner())).toBe("succeeded");
  expect([readFiles("zk-new1"), readFiles("zk-new2")]).toEqual([before, before]);
});

test("a stack whose hosts have lost discovered.json keeps unstated settings, but not one that it removes", async () => {
  const up = await install({ zooCfg: { snapCount: 5000 } });
  editFiles(/\/zoo\.cfg$/, (text) => `${text}extendedTypesEnabled=true\n`);
  editFiles(/\/discovered\.json$/, () => undefined);
  expect(await up()).toBe("succeeded");
  expect(readFiles("zk-new1")).toContain("extendedTypesEnabled=true");
  expect(readFiles("zk-new1")).not.toContain("snapCount");
});

test.each(["discovered.json", "former-members.json"])(
  "a damaged %s is harmless on one host, and on all is named until it is removed",
  async (name) => {
    const up = await install();
    const [pattern, members] = [new RegExp(`/${name}$`), [...THREE, "zk-new4"]];
    expect(await up(SETTINGS, members)).toBe("succeeded");
    editFiles(pattern, (text) => text.slice(0, -3), ["zk-new1"]);
    expect(await up({ ...SETTINGS, tickTime: 2500 }, members)).toBe("succeeded");

    editFiles(pattern, (text) => text.slice(0, -3), members);
    const before = observe();
    const refusal = await up(SETTINGS, members);
    expect(refusal).toMatch(
      new RegExp(`zk-new2:/var/lib/pulumi-zookeeper/ensemble-\\w+/${name}.*\\[record-damaged\\]`, "s"),
    );
    expect(observe()).toEqual(before);
    editFiles(pattern, () => undefined, members);
    expect(await up(SETTINGS, members)).toBe("succeeded");
  },
);

test.each([
  [
    "with the records of 0.9.0",
    () => editFiles(/\/discovered\.json$/, (text) => JSON.stringify(JSON.parse(text), omitMetrics)),
  ],
  ["without any record", loseRecords],
])("servers with unfiltered metrics keep them %s, until the user asks for the filter", async (_, age) => {
  const up = await install({ namespaceMetrics: true });
  age();
  const before = observe();
  const changes = age === loseRecords ? UNKNOWN_OWNER : {};
  expect(await up(changes)).toBe("succeeded");
  expect(observe()).toEqual(before);
  expect(await up({ ...changes, namespaceMetrics: false })).toBe("succeeded");
  for (const name of THREE) expect(readFiles(name)).toContain("className=PulumiMetricsProvider\n");
});

function omitMetrics(key: string, value: unknown): unknown {
  return key === "namespaceMetrics" ? undefined : value;
}
