/**
 * A stop command may act long after the server's process is gone, as a wrapper or the API of a cluster manager does. It
 * must not hit the server that is started next. The server is a fake that only answers `srvr`.
 */
import { existsSync, mkdtempSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { quote } from "../../core/engine/commands";
import { stopServer } from "../../core/zookeeper/server/stop-server";
import { pollUntil } from "../lab/wait";
import { fakeEnsemble } from "../unit/runtime";
import { allocatePort } from "./free-port";
import { setUpSshFixture } from "./ssh-fixture";

const scene = setUpSshFixture();

const FAKE_SERVER = `
const answer = "This ZooKeeper instance is not currently serving requests\\n";
const serve = (socket) => socket.on("error", () => {}).once("data", () => socket.end(answer));
require("node:fs").writeFileSync(process.argv[2], String(process.pid));
require("node:net").createServer(serve).listen(Number(process.argv[1]), "127.0.0.1");`;

let directory: string;
beforeEach(() => (directory = mkdtempSync(scene.path("server-"))));
afterEach(() => scene.zk1.userCommand(`kill "$(cat ${directory}/pid)"`, { accept: "any" }));

/**
 * Starts a fake ZooKeeper server whose stop command is slow.
 * @param delay shell text that the stop command runs before it kills the process in the pid file
 */
async function startFakeServer(delay: string) {
  const clientPort = await allocatePort();
  const ensemble = fakeEnsemble("source", ["127.0.0.1"], {
    clientPort,
    dataDir: directory,
    dataLogDir: directory,
    start: `setsid ${process.execPath} -e ${quote(FAKE_SERVER)} ${clientPort} ${directory}/pid &`,
    stop: `${delay}; kill $(cat ${directory}/pid); touch ${directory}/ended`,
  });
  const server = ensemble.withHosts({ host: () => scene.zk1, hostNames: [] }).server("127.0.0.1");
  await server.start();
  return server;
}

const hasCommandEnded = () => existsSync(join(directory, "ended"));

test("a stop waits for its command", async () => {
  const server = await startFakeServer("sleep 1");
  await server.stop({ kill: true });
  expect(hasCommandEnded()).toBe(true);
});

test.each([
  ["a new shell", false],
  ["the warm shell", true],
])("a detached stop in %s does not wait for its command, but the next start does", async (_, isWarm) => {
  const server = await startFakeServer(`until [ -e ${directory}/go ]; do sleep 0.05; done; sleep 2`);
  if (isWarm) await scene.zk1.warmUp();
  await server.stop({ kill: true, detach: true });
  expect(hasCommandEnded()).toBe(false);
  writeFileSync(join(directory, "go"), "");
  await server.start();
  await pollUntil("the stop command has ended", async () =>
    hasCommandEnded() ? undefined : "it still runs",
  );
  expect(await server.status()).toEqual({ kind: "notServing" });
});

test("a stop command that hangs is terminated", async () => {
  const { endpoint } = await startFakeServer("true");
  await stopServer(endpoint, `echo $$ > ${directory}/command; exec sleep 50`, { kill: true, seconds: 1 });
  expect(existsSync(`/proc/${readFileSync(join(directory, "command"), "utf8").trim()}`)).toBe(false);
});

test("a stop command that fails and leaves the server running shows its output and exit code", async () => {
  const { endpoint } = await startFakeServer("true");
  await expect(stopServer(endpoint, "echo access denied; exit 3", { seconds: 1 })).rejects.toThrow(
    /still runs 1 s after .*: pid \d+; access denied; exit code 3/,
  );
});
