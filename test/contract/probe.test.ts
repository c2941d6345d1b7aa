/**
 * The test write on ZooKeeper 3.4.5. Since 2022, its session ids no longer contain the server's id (ZOOKEEPER-1622). So
 * servers that begin to serve in the same millisecond give out the same ids. Here their clocks stand still, so they
 * always do.
 */
import { join } from "node:path";
import type { Host } from "../../core/host/contract";
import type { Server } from "../../core/zookeeper/server/ensemble";
import { probeSessionId, probeWrite } from "../../core/zookeeper/server/probe";
import { ensureAssets } from "../lab/assets";
import { fakeEnsemble } from "../unit/runtime";
import { createLoopbackDialler, startZooKeeper } from "./zookeeper";
import { Ensemble } from "./zookeeper-ensemble";

const VERSION = "3.4.5";
/** Timeout of the set-up, which may have to download the ZooKeeper release. */
const SET_UP_MS = 300_000;

function createServerHandle(name: string, clientPort: number): Server {
  const hosts = { hostNames: [name], host: () => createLoopbackDialler() as Host };
  return fakeEnsemble("source", [name], { clientPort }).withHosts(hosts).server(name);
}

let ensemble: Ensemble;
let servers: Server[];
beforeAll(async () => {
  const { labPackages } = await ensureAssets({ sourceVersion: VERSION }, () => undefined);
  const env = {
    LD_PRELOAD: join(labPackages, "clock/usr/$LIB/faketime/libfaketimeMT.so.1"),
    FAKETIME: "2026-01-01 00:00:00",
    FAKETIME_DONT_FAKE_MONOTONIC: "1",
    FAKETIME_FORCE_MONOTONIC_FIX: "0",
  };
  ensemble = await Ensemble.create({ version: VERSION, host: createLoopbackDialler() as Host, env });
  // Start two servers first. If all three start together, one may wrongly consider itself the leader, and with the
  // frozen clock it would never time out.
  await ensemble.start(ensemble.servers.slice(0, 2));
  await ensemble.start();
  servers = ensemble.servers.map(({ host, clientPort }) => createServerHandle(host.name, clientPort));
}, SET_UP_MS);
afterAll(() => ensemble?.remove());

test("servers that give out the same session ids pass", async () => {
  await probeWrite(servers);

  // Compare the session ids without their lowest 16 bits, a counter that may differ between servers. (A server that
  // applies a session's end late also closes its own new session with that id, so the probe opens another.)
  const firstIds = new Set<bigint>();
  for (const server of servers) firstIds.add((await probeSessionId(server)) >> 16n);
  expect(firstIds.size).toBe(1);
});

test("detects a server that belongs to another ensemble", async () => {
  const other = await startZooKeeper("3.4.14");
  const stranger = createServerHandle("stranger", other.port);
  await expect(probeWrite([...servers, stranger]).finally(() => other.stop())).rejects.toThrow(
    "stranger: a write acknowledged by the ensemble was not there 10 s later",
  );
});
