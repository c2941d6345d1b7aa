/**
 * Runs the script for servers without a metrics port in a real bash. The server is a stand-in: a socket that repeats
 * what a real 3.4.14 with eight clients answered to `srvr`.
 */
import { execFile } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { createServer, type AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { renderTextfileScript } from "../../core/monitoring/textfile";

const TEXTFILE = "zookeeper-srvr.prom";
const run = promisify(execFile);
const directory = mkdtempSync(join(tmpdir(), "textfile-"));
const script = join(directory, "zookeeper-srvr.sh");
const recorded = readFileSync(join(__dirname, "../unit/monitoring/recorded/srvr-3.4.14.txt"), "utf8");

beforeAll(() => writeFileSync(script, renderTextfileScript()));
afterAll(() => rmSync(directory, { recursive: true }));

test("reports a serving server's clients, excluding the query itself, and both halves of the zxid", async () => {
  expect(await collectMetricsForResponse(recorded)).toEqual({
    zookeeper_srvr_up: 1,
    zookeeper_srvr_clients: 8,
    zookeeper_srvr_znodes: 935,
    zookeeper_srvr_zxid_epoch: 0,
    zookeeper_srvr_zxid_counter: 0x731,
  });
});

test("a zxid of a later epoch keeps every bit", async () => {
  expect(await collectMetricsForResponse(recorded.replace("0x731", "0x3b03f14fffffff0"))).toMatchObject({
    zookeeper_srvr_zxid_epoch: 0x3b03f14,
    zookeeper_srvr_zxid_counter: 0xfffffff0,
  });
});

test("drops the earlier metrics when the server loses its quorum, but shows that it runs", async () => {
  expect(await collectMetricsForResponse(recorded)).toHaveProperty("zookeeper_srvr_clients");
  expect(
    await collectMetricsForResponse("This ZooKeeper instance is not currently serving requests\n"),
  ).toEqual({
    zookeeper_srvr_up: 0,
    zookeeper_srvr_clients: 0,
  });
});

test("reports the server as down if its port is closed", async () => {
  const server = createServer().listen(0, "127.0.0.1");
  await once(server, "listening");
  const { port } = server.address() as AddressInfo;
  server.close();
  await once(server, "close");
  expect(await collectMetrics(port)).toEqual({ zookeeper_srvr_up: 0 });
});

test("leaves no partial file in the directory", () => {
  expect(readdirSync(directory).sort()).toEqual([TEXTFILE, "zookeeper-srvr.sh"]);
});

async function collectMetricsForResponse(answer: string): Promise<Record<string, number>> {
  const asked: string[] = [];
  const server = createServer((socket) => {
    socket.once("data", (word) => {
      asked.push(word.toString());
      socket.end(answer);
    });
  }).listen(0, "127.0.0.1");
  await once(server, "listening");
  const numbers = await collectMetrics((server.address() as AddressInfo).port);
  server.close();
  expect(asked).toEqual(["srvr"]);
  return numbers;
}

async function collectMetrics(port: number): Promise<Record<string, number>> {
  await run("bash", [script, "127.0.0.1", String(port), directory]);
  const lines = readFileSync(join(directory, TEXTFILE), "utf8").trim().split("\n");
  return Object.fromEntries(
    lines.map((line) => line.split(" ")).map(([name = "", value]) => [name, Number(value)]),
  );
}
