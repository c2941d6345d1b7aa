/**
 * A real Prometheus monitors two real ensembles: the source by the textfile script, and the target by its metrics port.
 * Each test continues from the state that the previous test left.
 */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { RECORDING_RULES } from "../../../core/monitoring/recording";
import { waitForLabQuorum } from "../../lab/old-zookeeper";
import { pollUntil } from "../../lab/wait";
import { BOTH_SIDES } from "../../unit/monitoring/args";
import { listAllQueries, parseMetricNames, findQueryMetricNames } from "../../unit/monitoring/metric-names";
import { Prometheus, PROMETHEUS_HOST } from "../direct/prometheus";
import { Scene } from "../direct/scene";
import { createZnodes, withZooKeeperSession } from "../direct/tree";

let scene: Scene;
let prometheus: Prometheus;
let files: string;

beforeAll(async () => {
  files = mkdtempSync(join(tmpdir(), "monitoring-"));
  scene = await Scene.openWithoutTarget({ scenario: "apps", znodes: 10 });
  await scene.installTarget(scene.buildTargetArgs());
  prometheus = new Prometheus(scene, files);
  prometheus.copyBinariesToHosts();
  // Deploys first, because that generates the textfile script that the source hosts need instead of a metrics port.
  await prometheus.deployMonitoring("source");
  await Promise.all(scene.lab.oldEnsemble.map(({ name }) => prometheus.installTextfileScript(name)));
  // Without it, no node exporter would have the metrics of a file system.
  await scene.runOnHost("zk-new1", MOUNT_SMALL_DISK);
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

test("every metric in the rules and the dashboard is exported by the servers", async () => {
  const written = await createZnodes(scene.lab.inventory.new, "/written", 50);
  // The last test migrates, which needs an empty target.
  await withZooKeeperSession(scene.lab.inventory.new, async (session) => {
    for (const path of [...written, "/written"]) await session.remove(path);
  });
  const ports = [
    ...scene.newEnsemble.map(({ address }) => `http://${address}:7000/metrics`),
    ...[...scene.newEnsemble, ...scene.lab.oldEnsemble].map(
      ({ address }) => `http://${address}:9100/metrics`,
    ),
  ];
  const answers = await Promise.all(ports.map(async (url) => (await fetch(url)).text()));
  const known = new Set([...parseMetricNames(answers), ...RECORDING_RULES.map(({ record }) => record), "up"]);
  expect(known.size).toBeGreaterThan(300);
  const unknown = listAllQueries(BOTH_SIDES).flatMap(([place, expr]) =>
    findQueryMetricNames(expr).flatMap((name) => (known.has(name) ? [] : [`${place}: ${name}`])),
  );
  expect(unknown).toEqual([]);
});

test("files that promtool rejects are replaced by the previous files, which stay in effect", async () => {
  const before = await scene.runOnHost(PROMETHEUS_HOST, "cat /etc/prometheus/zookeeper/prometheus.yml");
  const refused = prometheus.deployMonitoring("target", (args) => (args["scrapeInterval"] = "1 parsec"));
  await expect(refused).rejects.toThrow(/parsec.*\[prometheus-config-invalid\]/s);
  expect(await scene.runOnHost(PROMETHEUS_HOST, "cat /etc/prometheus/zookeeper/prometheus.yml")).toBe(before);
  // After the rejected deployment, a valid deployment must still work, and its rules must be evaluated.
  await prometheus.deployMonitoring("target");
  await waitForSeriesCounts({ 'zookeeper:servers:count{role="serving"} == 3': 1 });
});

test("with the target active, alerts fire for the old servers that run, and for a new one that loses power", async () => {
  const leader = await scene.findTargetLeader();
  const killed = scene.newEnsemble.find(({ name }) => name !== leader)!.name;
  await scene.lab.host(killed).kill();
  const alerts = await prometheus.waitUntilFiring({
    ZooKeeperStoppedServerRuns: 3,
    ZooKeeperServerDown: 1,
    HostNotAnswering: 1,
    ZooKeeperFollowersOutOfSync: 1,
  });
  expect(alerts.get("ZooKeeperStoppedServerRuns")).toEqual(scene.lab.oldEnsemble.map(({ name }) => name));
  expect(alerts.get("ZooKeeperServerDown")).toEqual([killed]);
  expect(alerts.get("HostNotAnswering")).toEqual([killed]);
  expect(alerts.get("ZooKeeperFollowersOutOfSync")).toEqual([leader]);
  expect(alerts.has("ZooKeeperQuorumLost")).toBe(false);
});

test("after a rollback, no alert asks for the stopped target to be started", async () => {
  await Promise.all(scene.newEnsemble.map(({ name }) => scene.lab.host(name).start()));
  await scene.installTarget(scene.buildTargetArgs());
  await waitForLabQuorum(scene.newEnsemble);
  await prometheus.deployMonitoring("source");
  await waitForSeriesCounts({ 'up{job="zookeeper",role="idle"} == 1': 3 });

  const args = scene.buildArgs();
  expect(await scene.migrate(args)).toMatchObject({ failed: "" });
  expect(await scene.moveBack(args)).toMatchObject({ failed: "" });
  await prometheus.deployMonitoring("source");

  await waitForSeriesCounts({
    'up{job="zookeeper",role="stopped"} == 0': 3,
    'ALERTS{alertname=~"ZooKeeper(ServerDown|QuorumLost|NoLeader)",side="new"}': 0,
  });
});

/**
 * A separate small disk: an overlay over 16 MiB of memory. No layer is on the host's own disk, because overlays stack
 * only two deep, which a host in a container has already reached.
 */
const MOUNT_SMALL_DISK = `
mkdir -p /srv/memory /srv/disk
mount -t tmpfs -o size=16m tmpfs /srv/memory
mkdir -p /srv/memory/lower /srv/memory/upper /srv/memory/work
mount -t overlay overlay -o lowerdir=/srv/memory/lower,upperdir=/srv/memory/upper,workdir=/srv/memory/work /srv/disk`;
