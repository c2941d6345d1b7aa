/**
 * A real Prometheus monitors real servers through a migration, during which only announced alerts may fire. Afterwards
 * each injected fault must fire its alert. Each test continues from the state that the previous test left.
 */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { ROWS } from "../../core/monitoring/dashboard/panels";
import { RECORDINGS } from "../../core/monitoring/recording";
import { CLICKHOUSE_SERVICE } from "../lab/clickhouse";
import { until } from "../lab/wait";
import { both } from "../unit/monitoring/args";
import { everyQuery, namesAnswered, namesIn } from "../unit/monitoring/names";
import { Prometheus, PROMETHEUS_HOST } from "./direct/prometheus";
import { OLD_SERVER, Scene } from "./direct/scene";
import { withZooKeeper, write } from "./direct/tree";

let scene: Scene;
let prometheus: Prometheus;
let files: string;

beforeAll(async () => {
  files = mkdtempSync(join(tmpdir(), "monitoring-"));
  scene = await Scene.open("clickhouse", { metrics: true });
  // ClickHouse itself is not needed; one of its hosts runs Prometheus.
  await Promise.all(scene.lab.clickhouse.map(({ name }) => scene.on(name, `${CLICKHOUSE_SERVICE} stop`)));
  await scene.install(scene.target());
  prometheus = new Prometheus(scene, files);
  prometheus.install();
  // The generated monitoring files include the textfile script for hosts without a metrics port.
  await prometheus.deliver("source");
  await Promise.all(scene.lab.oldEnsemble.map(({ name }) => prometheus.bringTextfileScript(name)));
  // The disk must exist, and be monitored, before it fills up.
  await scene.on(smallDiskHost(), MOUNT_SMALL_DISK);
  await prometheus.startExporters();
  await untilCounts({ "up == 1": 9, "zookeeper_srvr_up == 1": 3 });
});
afterAll(async () => {
  await scene?.close();
  rmSync(files, { recursive: true, force: true });
});

async function untilCounts(wanted: Readonly<Record<string, number>>): Promise<void> {
  for (const [expr, count] of Object.entries(wanted)) {
    await until(expr, async () => {
      const seen = await prometheus.count(expr);
      return seen === count ? undefined : `${seen} of ${count}`;
    });
  }
}

/** Waits for `seconds` of Prometheus's time, so that any pending alert can fire. */
async function untilWatchedFor(seconds: number): Promise<void> {
  const began = Date.now() / 1000;
  await untilCounts({ [`vector(time()) > ${began + seconds}`]: 1 });
}

test("a healthy migration fires only the announced alerts", async () => {
  await untilWatchedFor(5);
  expect([...(await prometheus.fired("1h"))]).toEqual([]);

  expect(await scene.forward()).toMatchObject({ failed: "" });
  await prometheus.deliver("target");
  await write(scene.lab.inventory.new, "/after", 50);

  // Outlasts the longest `for` of the alerts on clients, writes and stopped servers: five minutes, shortened to 30 s.
  await untilWatchedFor(35);
  expect([...(await prometheus.fired("1h", ',announced=""'))]).toEqual([]);
  expect([...(await prometheus.fired("3s"))]).toEqual([]);
});

test("every metric in the rules and the dashboard is exported by the servers", async () => {
  const ports = [
    ...scene.newEnsemble.map(({ address }) => `http://${address}:7000/metrics`),
    ...[...scene.newEnsemble, ...scene.lab.oldEnsemble].map(
      ({ address }) => `http://${address}:9100/metrics`,
    ),
  ];
  const answers = await Promise.all(ports.map(async (url) => (await fetch(url)).text()));
  // The textfile metrics existed only while the source served, but Prometheus still knows their names.
  const kept = await prometheus.query(
    'count by (__name__) (last_over_time({__name__=~"zookeeper_srvr_.+"}[1h]))',
  );
  const known = new Set([
    ...namesAnswered(answers),
    ...kept.map(({ metric }) => metric["__name__"] ?? ""),
    ...RECORDINGS.map(({ record }) => record),
    "up",
  ]);
  expect(known.size).toBeGreaterThan(300);
  const unknown = everyQuery(both).flatMap(([place, expr]) =>
    namesIn(expr).flatMap((name) => (known.has(name) ? [] : [`${place}: ${name}`])),
  );
  expect(unknown).toEqual([]);
});

test("every query of the dashboard answers with data", async () => {
  const silent: string[] = [];
  for (const { title, queries } of ROWS.flatMap(({ charts }) => charts)) {
    for (const { expr } of queries) {
      // Looks back to the start of the test, to include what the old servers answered before the cutover.
      const seen = `last_over_time((${expr.replaceAll("$ensemble", ".*")})[1h:2s])`;
      if ((await prometheus.count(seen)) === 0) silent.push(`${title}: ${expr}`);
    }
  }
  expect(silent).toEqual([]);
});

test("files that promtool rejects are replaced by the previous files, which stay in effect", async () => {
  const before = await scene.on(PROMETHEUS_HOST, "cat /etc/prometheus/zookeeper/prometheus.yml");
  const refused = prometheus.deliver("target", (args) => (args["scrapeInterval"] = "1 parsec"));
  await expect(refused).rejects.toThrow(/promtool refuses it: [^]*parsec[^]*previous files are restored/);
  expect(await scene.on(PROMETHEUS_HOST, "cat /etc/prometheus/zookeeper/prometheus.yml")).toBe(before);
  // Prometheus was not reloaded. The rules of the refused delivery are gone, and the old ones are still evaluated.
  await prometheus.deliver("target");
  expect(await prometheus.count("zookeeper:servers:count")).toBeGreaterThan(0);
});

test("alerts fire if the source is started again and a client connects to it", async () => {
  const old = scene.lab.oldEnsemble;
  await Promise.all(old.map(({ name }) => scene.startAllTheSame(name, `${OLD_SERVER} start`)));
  await untilCounts({ "zookeeper_srvr_up == 1": 3 });
  const alerts = await withZooKeeper(scene.lab.inventory.old, async (session) => {
    await session.create("/left-behind", "");
    return prometheus.untilFiring({ ZooKeeperStoppedServerRuns: 3, ZooKeeperClientOnUnusedEnsemble: 1 });
  });
  expect(alerts.get("ZooKeeperStoppedServerRuns")).toEqual(old.map(({ name }) => name).sort());
  expect(alerts.get("ZooKeeperClientOnUnusedEnsemble")).toHaveLength(1);
  await Promise.all(old.map(({ name }) => scene.on(name, `${OLD_SERVER} stop`)));
});

test("an alert fires if a server's disk fills up", async () => {
  const full = smallDiskHost();
  await scene.on(full, "dd if=/dev/zero of=/srv/disk/log bs=1M count=15 status=none");
  const alerts = await prometheus.untilFiring({ HostDiskAlmostFull: 1 });
  expect(alerts.get("HostDiskAlmostFull")).toEqual([full]);
  await scene.on(full, "umount /srv/disk");
});

test("alerts fire if a server loses power", async () => {
  const leader = await scene.newLeader();
  const killed = scene.newEnsemble.find(({ name }) => name !== leader)!.name;
  await scene.lab.host(killed).kill();
  const alerts = await prometheus.untilFiring({
    ZooKeeperServerDown: 1,
    HostNotAnswering: 1,
    ZooKeeperFollowersOutOfSync: 1,
  });
  expect(alerts.get("ZooKeeperServerDown")).toEqual([killed]);
  expect(alerts.get("HostNotAnswering")).toEqual([killed]);
  expect(alerts.get("ZooKeeperFollowersOutOfSync")).toEqual([leader]);
  expect(alerts.has("ZooKeeperQuorumLost")).toBe(false);
});

const smallDiskHost = () => scene.newEnsemble[0]!.name;

/** A separate small disk: an overlay over 16 MiB of memory. */
const MOUNT_SMALL_DISK = `
mkdir -p /srv/memory /srv/disk /var/empty-lower
mount -t tmpfs -o size=16m tmpfs /srv/memory
mkdir -p /srv/memory/upper /srv/memory/work
mount -t overlay overlay -o lowerdir=/var/empty-lower,upperdir=/srv/memory/upper,workdir=/srv/memory/work /srv/disk`;
