/** The methods of `ZooKeeperMonitoring`. The ZooKeeper hosts are down, and the Prometheus host is a fake that accepts every file. */
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { parse } from "yaml";
import { chooseProgramUserScript } from "../../../core/host/trusted-path";
import { setProgressSink } from "../../../core/migration/session/progress";
import { sendTestAlert } from "../../../core/operations/monitoring/deliver-monitoring";
import { monitoringSchema } from "../../../core/operations/monitoring/monitoring-args";
import { monitoringLifecycle } from "../../../providers/zookeeper-monitoring";
import { FakeHost } from "../fake-host";

const RULES = "/etc/prometheus/zookeeper/rules/zookeeper.yml";
const SERVERS = "/etc/prometheus/zookeeper/targets/zookeeper-servers.yml";

let prometheus: FakeHost;
const mockOpenHost = (name: string) =>
  name === "prometheus" ? prometheus : Object.assign(new FakeHost(name), { down: "it is switched off" });
jest.mock("../../../core/host/ssh", () => ({ openHost: async (name: string) => mockOpenHost(name) }));

beforeEach(() => {
  setProgressSink(() => undefined);
  prometheus = new FakeHost("prometheus").on(chooseProgramUserScript, () => "root");
  prometheus.run = async () => ({ code: 0, stdout: `Checking ${RULES}`, stderr: "" });
});

const connection = { host: "10.0.0.1", insecureIgnoreHostKey: true };
const migration = {
  source: {
    hosts: { old1: { connection } },
    dataDir: "/data",
    start: "start",
    stop: "stop",
  },
  target: {
    hosts: { new1: { connection: { ...connection, host: "10.0.0.2" } } },
    distribution: { path: "/zookeeper-3.7.1.tar.gz", sha512: "0".repeat(128) },
  },
  onCall: [{ name: "Li Wei", contact: "+86 10 5555 0100" }],
};

let files: string;
beforeEach(() => (files = mkdtempSync(join(tmpdir(), "monitoring-"))));
afterEach(() => rmSync(files, { recursive: true }));

async function createAndReadRoles(change: Record<string, unknown>, more: Record<string, unknown> = {}) {
  await monitoringLifecycle.create({ migration: { ...migration, ...change }, files, ...more });
  return readRoles();
}

function readRoles() {
  const groups = parse(readFileSync(join(files, "targets/zookeeper-hosts.yml"), "utf8")) as {
    labels: { host: string; role: string };
  }[];
  return groups.map(({ labels }) => `${labels.host} ${labels.role}`);
}

test.each([
  [{ active: "source" }, ["old1 serving", "new1 idle"]],
  [{ active: "target" }, ["old1 stopped", "new1 serving"]],
  [{ active: "target", strategy: { kind: "tree", roots: ["/pegasus"] } }, ["old1 serving", "new1 serving"]],
  [{ active: "target", finalized: true }, ["new1 serving"]],
])("each host's monitoring role follows from the active side: %j", async (change, roles) => {
  expect(await createAndReadRoles(change)).toEqual(roles);
});

test("an existing target is watched too, and is expected to serve once it is handed back", async () => {
  const target = { hosts: migration.target.hosts };
  expect(await createAndReadRoles({ target })).toEqual(["old1 stopped", "new1 serving"]);
  await monitoringLifecycle.delete("id", { migration: { ...migration, target }, files });
  expect(readRoles()).toEqual(["old1 serving", "new1 serving"]);
});

test("after destroy, the target is not expected to run", async () => {
  await monitoringLifecycle.delete("id", { migration, files });
  expect(readRoles()).toEqual(["old1 serving", "new1 stopped"]);
});

test("the on-call person appears in the labels of every alert", async () => {
  await createAndReadRoles({});
  const rules = readFileSync(join(files, "rules/zookeeper.yml"), "utf8");
  const alerts = rules.match(/- alert:/g)?.length;
  expect(rules.match(/on_call: "?Li Wei"?$/gm)).toHaveLength(alerts!);
});

test("the preview lists the generated files and the unmonitored ensembles", async () => {
  const { inputs, failures } = await monitoringLifecycle.check({}, { migration, files });
  expect(failures).toEqual([]);
  expect(inputs["plan"]).toMatchObject({
    files: expect.arrayContaining(["rules/zookeeper.yml", "grafana/zookeeper.json"]),
    unwatched: [expect.stringContaining("zk-old: has no metrics")],
  });
});

test("arguments that would make a rule silently wrong are refused", async () => {
  const same = { source: { ensemble: "zk" }, target: { ensemble: "zk" } };
  const { failures } = await monitoringLifecycle.check({}, { migration, files, ...same });
  expect(failures).toMatchObject([{ reason: expect.stringContaining("both ensembles are named zk") }]);
  const two = await monitoringLifecycle.check(
    {},
    { migration, files, host: { a: { connection }, b: { connection } } },
  );
  expect(two.failures).toMatchObject([{ reason: expect.stringContaining("exactly one host") }]);
});

test.each([
  [{}, "neither migration nor ensemble"],
  [{ migration, ensemble: migration.target }, "both migration and ensemble"],
])("it needs either a migration or an ensemble", async (subject, message) => {
  const { failures } = await monitoringLifecycle.check({}, { ...subject, files });
  expect(failures).toMatchObject([{ reason: expect.stringContaining(message) }]);
});

describe("an ensemble without a migration", () => {
  const host = { prometheus: { connection } };
  const buildInputs = (instance: string) => ({
    ensemble: migration.target,
    onCall: migration.onCall,
    host,
    files,
    instance,
  });
  const readDelivered = (path: string) => String(prometheus.files.get(path));

  test("keeps the files of its finalized migration", async () => {
    const finalized = { migration: { ...migration, finalized: true }, host, files, instance: "first" };
    const { id, outs } = await monitoringLifecycle.create(finalized);
    expect(outs["changed"]).toContain(RULES);
    expect((await monitoringLifecycle.update(id, outs, buildInputs("first"))).outs["changed"]).toEqual([]);
    expect(readDelivered(RULES)).not.toContain("UnusedEnsemble");
  });

  test("is no longer scraped once its monitoring is deleted, so that its removal pages nobody", async () => {
    const { id, outs } = await monitoringLifecycle.create(buildInputs("first"));
    await monitoringLifecycle.delete(id, outs);
    expect([parse(readDelivered(SERVERS)), readRoles()]).toEqual([[], []]);
  });

  test.each([host, undefined])("stays watched when an earlier resource is deleted", async (host) => {
    const first = await monitoringLifecycle.create({ ...buildInputs("first"), host });
    await monitoringLifecycle.create({ ...buildInputs("renamed"), host });
    await monitoringLifecycle.delete(first.id, first.outs);
    expect(readRoles()).toEqual(["new1 serving"]);
  });

  test("has drift if a delivered file is edited or missing, which the next update repairs", async () => {
    const inputs = buildInputs("first");
    const { id, outs } = await monitoringLifecycle.create(inputs);
    expect((await monitoringLifecycle.read(id, outs)).props["drift"]).toEqual([]);
    prometheus.files.delete(SERVERS);
    prometheus.files.set(RULES, Buffer.from("groups: []\n"));

    const { props } = await monitoringLifecycle.read(id, outs);
    expect(props["drift"]).toEqual([`prometheus: ${SERVERS} is missing`, `prometheus: ${RULES} differs`]);
    expect(await monitoringLifecycle.diff(id, props, inputs)).toEqual({ changes: true });
    const repaired = await monitoringLifecycle.update(id, props, inputs);
    expect(repaired.outs["changed"]).toEqual([SERVERS, RULES]);
    expect(await monitoringLifecycle.diff(id, repaired.outs, inputs)).toEqual({ changes: false });

    prometheus.down = "it is switched off";
    expect((await monitoringLifecycle.read(id, outs)).props["drift"]).toEqual([
      expect.stringContaining("prometheus: not checked"),
    ]);
  });

  test("gets a test alert, which replaces the previous one and is no drift", async () => {
    const { instance, ...written } = buildInputs("first");
    const send = (seconds: number) =>
      sendTestAlert(monitoringSchema.parse(written), new Date(seconds * 1000), { log: () => undefined });
    await expect(send(600)).rejects.toThrow("[monitoring-rules-missing]");
    const { id, outs } = await monitoringLifecycle.create({ ...written, instance });
    await send(600);
    expect(await send(900)).toBe(RULES);
    expect(readDelivered(RULES).match(/time\(\)\) < \d+/g)).toEqual(["time()) < 900"]);
    expect((await monitoringLifecycle.read(id, outs)).props["drift"]).toEqual([]);
  });
});
