/**
 * Runs the queries of every chart on a real Prometheus with our files. Each query must return data and no error.
 *
 * Prometheus scrapes a stand-in: a web server that repeats the recorded answers of real servers and a real node
 * exporter (test/unit/monitoring/recorded). All rates are therefore zero, and the tests only show that the series
 * exist.
 */
import { spawn, type ChildProcess } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { createServer, type Server } from "node:http";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { setTimeout as pause } from "node:timers/promises";
import { DASHBOARD_ROWS } from "../../scripts/reference/dashboard/panels";
import type { MonitoredSide } from "../../core/monitoring/args";
import { buildMonitoringFiles } from "../../core/monitoring/files";
import { RECORDING_RULES } from "../../core/monitoring/recording";
import { findPrometheusTool } from "./prometheus-tools";
import { allocatePort } from "./free-port";

const folder = mkdtempSync(join(tmpdir(), "dashboard-"));
const servers: Server[] = [];
let prometheus: ChildProcess;
let api: string;

beforeAll(async () => {
  const nodePort = await serveRecordedMetrics("127.0.0.1", "node-exporter-1.5.0.prom");
  const sides = {
    old: await startFakeEnsembleExporters("3.6.3", "zk-old", "idle", "127.0.1", nodePort),
    new: await startFakeEnsembleExporters("3.7.1", "zk-new", "serving", "127.0.2", nodePort),
  };
  const files = buildMonitoringFiles({ ...sides, onCall: [], directory: folder, scrapeInterval: "1s" });
  for (const { path, content } of files) {
    mkdirSync(dirname(join(folder, path)), { recursive: true });
    writeFileSync(join(folder, path), content);
  }
  const port = await allocatePort();
  api = `http://127.0.0.1:${port}/api/v1/query?query=`;
  prometheus = spawn(
    findPrometheusTool("prometheus"),
    [
      `--config.file=${folder}/prometheus.yml`,
      `--storage.tsdb.path=${folder}/data`,
      `--web.listen-address=127.0.0.1:${port}`,
    ],
    { stdio: "ignore" },
  );
  // Wait until every target has been scraped twice, which rates need, and the recording rules have been evaluated
  // since.
  await waitUntil(
    async () =>
      (await countSeries("count_over_time(up[1m]) >= 2")) === 8 &&
      (await countSeries("zookeeper:writes:rate2m")) === 2 &&
      (await countSeries("zookeeper:fsync_ms:mean5m")) === 4,
  );
}, 30_000);

afterAll(async () => {
  prometheus.kill("SIGKILL");
  await once(prometheus, "exit");
  for (const server of servers) server.close();
  rmSync(folder, { recursive: true });
});

test.each(
  DASHBOARD_ROWS.flatMap(({ charts }) => charts).flatMap(({ title, queries }) =>
    queries.map(({ expr }): [string, string] => [title, expr.replaceAll("$ensemble", ".*")]),
  ),
)("%s", async (_title, expr) => {
  expect(await countSeries(expr)).toBeGreaterThan(0);
});

test.each(RECORDING_RULES.map(({ record }) => record))("%s is recorded", async (record) => {
  expect(await countSeries(record)).toBeGreaterThan(0);
});

test("an unknown metric returns no data, which shows that the other checks can fail", async () => {
  expect(await countSeries("zk_no_such_metric")).toBe(0);
});

/** The number of series in the answer. @throws Prometheus's own error if it does not understand the query. */
async function countSeries(expr: string): Promise<number> {
  const response = await fetch(api + encodeURIComponent(expr));
  const body = (await response.json()) as { status: string; error?: string; data?: { result: unknown[] } };
  if (body.status !== "success") throw new Error(`${expr}: ${body.error ?? response.statusText}`);
  return body.data?.result.length ?? 0;
}

async function startFakeEnsembleExporters(
  version: string,
  ensemble: string,
  role: MonitoredSide["role"],
  network: string,
  nodeExporter: number,
): Promise<MonitoredSide> {
  const port = await serveRecordedMetrics(`${network}.1`, `zookeeper-${version}-leader.prom`);
  await serveRecordedMetrics(`${network}.2`, `zookeeper-${version}-follower.prom`, port);
  // Serve node exporter metrics for the first host only. The tests tolerate that the second host's target is down.
  await serveRecordedMetrics(`${network}.1`, "node-exporter-1.5.0.prom", nodeExporter);
  return {
    ensemble,
    role,
    servers: { [`${ensemble}1`]: `${network}.1`, [`${ensemble}2`]: `${network}.2` },
    metrics: { kind: "prometheus", port },
    nodeExporter,
  };
}

/** Serves a recorded metrics page, and returns the port. */
async function serveRecordedMetrics(address: string, recording: string, port = 0): Promise<number> {
  const text = readFileSync(join(__dirname, "../unit/monitoring/recorded", recording));
  const server = createServer((_request, response) =>
    response.setHeader("content-type", "text/plain; version=0.0.4").end(text),
  );
  servers.push(server);
  server.listen(port, address);
  await once(server, "listening");
  return (server.address() as AddressInfo).port;
}

/**
 * Repeats the check until it holds, because Prometheus needs time to start. Only the test's own timeout ends the wait.
 */
async function waitUntil(holds: () => Promise<boolean>): Promise<void> {
  while (!(await holds().catch(() => false))) {
    if (prometheus.exitCode !== null) throw new Error(`prometheus ended with code ${prometheus.exitCode}`);
    await pause(100);
  }
}
