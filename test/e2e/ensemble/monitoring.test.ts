/**
 * A real Prometheus monitors real servers through a migration, during which only announced alerts may fire. Afterwards
 * each injected fault must fire its alert. Each test continues from the state that the previous test left.
 */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { DASHBOARD_ROWS } from "../../../scripts/reference/dashboard/panels";
import { RECORDING_RULES } from "../../../core/monitoring/recording";
import { CLICKHOUSE_SERVICE } from "../../lab/clickhouse";
import { pollUntil } from "../../lab/wait";
import { BOTH_SIDES } from "../../unit/monitoring/args";
import { listAllQueries, parseMetricNames, findQueryMetricNames } from "../../unit/monitoring/metric-names";
import { Prometheus, PROMETHEUS_HOST } from "../direct/prometheus";
import { SOURCE_SERVER_SCRIPT, Scene } from "../direct/scene";
import { withZooKeeperSession, createZnodes } from "../direct/tree";

let scene: Scene;
let prometheus: Prometheus;
let files: string;

beforeAll(async () => {
  files = mkdtempSync(join(tmpdir(), "monitoring-"));
  scene = await Scene.open("clickhouse", { metrics: true });
  // Stops ClickHouse, because this test needs only one of its hosts, to run Prometheus.
  await Promise.all(
    scene.lab.clickhouse.map(({ name }) => scene.runOnHost(name, `${CLICKHOUSE_SERVICE} stop`)),
  );
  await scene.installTarget(scene.buildTargetArgs());
  prometheus = new Prometheus(scene, files);
  prometheus.copyBinariesToHosts();
  // Deploys first, because that generates the textfile script that the source hosts need instead of a metrics port.
  await prometheus.deployMonitoring("source");
  await Promise.all(scene.lab.oldEnsemble.map(({ name }) => prometheus.installTextfileScript(name)));
  // Mounts the small disk now, so that it is already monitored when a later test fills it.
  await scene.runOnHost(getSmallDiskHost(), MOUNT_SMALL_DISK);
  await prometheus.startExporters();
  await waitForSeriesCounts({ "up == 1": 9, "zookeeper_srvr_up == 1": 3 });
});
afterAll(async () => {
  await scene?.close();
  rmSync(files, { recursive: true, force: true });
});

async function waitForSeriesCounts(wanted: Readonly<Record<string, number>>): Promise<void> {
  for (const [expr, count] of Object.entries(wanted)) {
    await pollUntil(expr, async () => {
      const seen = await prometheus.countSeries(expr);
      return seen === count ? undefined : `${seen} of ${count}`;
    });
  }
}

/** Waits for `seconds` of Prometheus's time, so that any pending alert can fire. */
async function waitForPrometheusSeconds(seconds: number): Promise<void> {
  const began = Date.now() / 1000;
  await waitForSeriesCounts({ [`vector(time()) > ${began + seconds}`]: 1 });
}

test("a healthy migration fires only the announced alerts", async () => {
  await waitForPrometheusSeconds(5);
  expect([...(await prometheus.listFiredAlerts("1h"))]).toEqual([]);

  expect(await scene.migrate()).toMatchObject({ failed: "" });
  await prometheus.deployMonitoring("target");
  await createZnodes(scene.lab.inventory.new, "/after", 50);

  // Waits long enough for any alert on clients, writes or stopped servers to fire. Their longest `for` is 30 s here.
  await waitForPrometheusSeconds(35);
  expect([...(await prometheus.listFiredAlerts("1h", ',announced=""'))]).toEqual([]);
  expect([...(await prometheus.listFiredAlerts("3s"))]).toEqual([]);
});

test("every metric in the rules and the dashboard is exported by the servers", async () => {
  const ports = [
    ...scene.newEnsemble.map(({ address }) => `http://${address}:7000/metrics`),
    ...[...scene.newEnsemble, ...scene.lab.oldEnsemble].map(
      ({ address }) => `http://${address}:9100/metrics`,
    ),
  ];
  const answers = await Promise.all(ports.map(async (url) => (await fetch(url)).text()));
  // The textfile metrics disappeared when the source stopped, so read their names from Prometheus's history.
  const kept = await prometheus.query(
    'count by (__name__) (last_over_time({__name__=~"zookeeper_srvr_.+"}[1h]))',
  );
  const known = new Set([
    ...parseMetricNames(answers),
    ...kept.map(({ metric }) => metric["__name__"] ?? ""),
    ...RECORDING_RULES.map(({ record }) => record),
    "up",
  ]);
  expect(known.size).toBeGreaterThan(300);
  const unknown = listAllQueries(BOTH_SIDES).flatMap(([place, expr]) =>
    findQueryMetricNames(expr).flatMap((name) => (known.has(name) ? [] : [`${place}: ${name}`])),
  );
  expect(unknown).toEqual([]);
});

test("every query of the dashboard answers with data", async () => {
  const silent: string[] = [];
  for (const { title, queries } of DASHBOARD_ROWS.flatMap(({ charts }) => charts)) {
    for (const { expr } of queries) {
      // Looks back to the start of the test, to include what the old servers answered before the cutover.
      const seen = `last_over_time((${expr.replaceAll("$ensemble", ".*")})[1h:2s])`;
      if ((await prometheus.countSeries(seen)) === 0) silent.push(`${title}: ${expr}`);
    }
  }
  expect(silent).toEqual([]);
});

test("files that promtool rejects are replaced by the previous files, which stay in effect", async () => {
  const before = await scene.runOnHost(PROMETHEUS_HOST, "cat /etc/prometheus/zookeeper/prometheus.yml");
  const refused = prometheus.deployMonitoring("target", (args) => (args["scrapeInterval"] = "1 parsec"));
  await expect(refused).rejects.toThrow(/parsec.*\[prometheus-config-invalid\]/s);
  expect(await scene.runOnHost(PROMETHEUS_HOST, "cat /etc/prometheus/zookeeper/prometheus.yml")).toBe(before);
  // After the rejected deployment, a valid deployment must still work, and its rules must be evaluated.
  await prometheus.deployMonitoring("target");
  expect(await prometheus.countSeries("zookeeper:servers:count")).toBeGreaterThan(0);
});

test("alerts fire if the source is started again and a client connects to it", async () => {
  const old = scene.lab.oldEnsemble;
  await Promise.all(
    old.map(({ name }) => scene.reenableAndStartServer(name, `${SOURCE_SERVER_SCRIPT} start`)),
  );
  await waitForSeriesCounts({ "zookeeper_srvr_up == 1": 3 });
  // Clients reach the old servers only once the forwarding is gone too.
  const stopForwarding =
    "rm /var/lib/pulumi-zookeeper/forward-*/on && flock /run/pulumi-zookeeper/forward-*/lock nft flush ruleset";
  await Promise.all(old.map(({ name }) => scene.runOnHost(name, stopForwarding)));
  const alerts = await withZooKeeperSession(scene.lab.inventory.old, async (session) => {
    await session.create("/left-behind", "");
    return prometheus.waitUntilFiring({ ZooKeeperStoppedServerRuns: 3, ZooKeeperClientOnUnusedEnsemble: 1 });
  });
  expect(alerts.get("ZooKeeperStoppedServerRuns")).toEqual(old.map(({ name }) => name).sort());
  expect(alerts.get("ZooKeeperClientOnUnusedEnsemble")).toHaveLength(1);
  await Promise.all(old.map(({ name }) => scene.runOnHost(name, `${SOURCE_SERVER_SCRIPT} stop`)));
});

test("an alert fires if a server's disk fills up", async () => {
  const full = getSmallDiskHost();
  await scene.runOnHost(full, "dd if=/dev/zero of=/srv/disk/log bs=1M count=15 status=none");
  const alerts = await prometheus.waitUntilFiring({ HostDiskAlmostFull: 1 });
  expect(alerts.get("HostDiskAlmostFull")).toEqual([full]);
  await scene.runOnHost(full, "umount /srv/disk");
});

test("alerts fire if a server loses power", async () => {
  const leader = await scene.findTargetLeader();
  const killed = scene.newEnsemble.find(({ name }) => name !== leader)!.name;
  await scene.lab.host(killed).kill();
  const alerts = await prometheus.waitUntilFiring({
    ZooKeeperServerDown: 1,
    HostNotAnswering: 1,
    ZooKeeperFollowersOutOfSync: 1,
  });
  expect(alerts.get("ZooKeeperServerDown")).toEqual([killed]);
  expect(alerts.get("HostNotAnswering")).toEqual([killed]);
  expect(alerts.get("ZooKeeperFollowersOutOfSync")).toEqual([leader]);
  expect(alerts.has("ZooKeeperQuorumLost")).toBe(false);
});

const getSmallDiskHost = () => scene.newEnsemble[0]!.name;

/**
 * A separate small disk: an overlay over 16 MiB of memory. No layer is on the host's own disk, because overlays stack
 * only two deep, which a host in a container has already reached.
 */
const MOUNT_SMALL_DISK = `
mkdir -p /srv/memory /srv/disk
mount -t tmpfs -o size=16m tmpfs /srv/memory
mkdir -p /srv/memory/lower /srv/memory/upper /srv/memory/work
mount -t overlay overlay -o lowerdir=/srv/memory/lower,upperdir=/srv/memory/upper,workdir=/srv/memory/work /srv/disk`;
