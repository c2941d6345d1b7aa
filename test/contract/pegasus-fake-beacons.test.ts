/** How a replica server of the stand-in looks for a meta, and what older servers answer over HTTP. Needs no ZooKeeper. */
import { once } from "node:events";
import { createServer, type Server } from "node:http";
import { computeLeaseWindow } from "../../core/consumers/pegasus/leases";
import { callServer } from "../lab/pegasus/server/protocol";
import { readRecordedText } from "../unit/pegasus/recorded";
import { httpGet, PegasusCluster, waitForValue } from "./pegasus-cluster";

jest.setTimeout(60_000);

let cluster: PegasusCluster;
let leader: Server | undefined;
beforeEach(async () => void (cluster = await PegasusCluster.create()));
afterEach(async () => {
  leader?.close();
  await cluster.remove();
});

/**
 * Extracts from a replica server's log each failed beacon (as `first ERR_TIMEOUT`) and the lease expiry
 * (`disconnected`).
 * @param first the address of the meta server that was leading
 */
function parseBeaconEvents(log: string, first: string): string[] {
  return [...log.matchAll(/ping master\((\S+)\) failed.* err = (\w+)|master \S+ (disconnected)/g)].map(
    ([, meta, err, lost]) => lost ?? `${meta === first ? "first" : "second"} ${err}`,
  );
}

test("as recorded, a replica server loses its lease although the meta returns within it, after 14.1 s", async () => {
  const recorded = parseBeaconEvents(
    readRecordedText("replica_beacons_meta_back_after_14s.txt"),
    "pg-meta2:34601",
  );
  const [first = ""] = cluster.metas;
  // A fake of the first meta. It leads, is stopped for two of its beacons, starts during the third, and leads again.
  const leads = { err: "ERR_OK", isMaster: true, leaderSince: 1 };
  const answers = [leads, undefined, undefined, { err: "ERR_HANDLER_NOT_FOUND" }, leads];
  const beacons: number[] = [];
  leader = createServer((request, response) => {
    if (!request.url?.endsWith("/beacon")) return void response.end('{"err":"ERR_TIMEOUT"}');
    const answer = answers[Math.min(beacons.push(performance.now()), answers.length) - 1];
    if (answer) response.end(JSON.stringify(answer));
    else request.destroy();
  }).listen(Number(first.split(":")[1]));
  await once(leader, "listening");
  const scale = 0.25;

  const replica = cluster.startReplicaWithDefaultTimings(scale);
  await waitForValue("the beacon that finds the meta", () => beacons.length >= answers.length);

  const events = await waitForValue("the end of the lease", () => {
    const seen = parseBeaconEvents(cluster.readLog(replica), first);
    return seen.length >= recorded.length && seen;
  });
  const listFailedBeacons = (all: string[]) => all.filter((event) => event !== "disconnected");
  expect(listFailedBeacons(events)).toEqual(listFailedBeacons(recorded));
  expect(events).toContain("disconnected");
  // The real replica server in the recording retries the first meta every 6 s, so the stand-in must not be much faster.
  expect(((beacons[3] ?? 0) - (beacons[2] ?? 0)) / scale).toBeGreaterThan(5500);
  // The product's estimate must be conservative: real servers have lost their leases after only 12.7 s.
  expect(computeLeaseWindow([], 2).servesFor).toBeLessThan(12.7);
});

const NO_ZOOKEEPER = { hosts: "127.0.0.1:1", sessionMs: 30_000 };

test.each(["hosts_list", "recover_from_replica_server", "fd_lease_seconds"])(
  "2.4 runs, but its /config does not know %s",
  async (option) => {
    const meta = cluster.startMeta(0, { ...NO_ZOOKEEPER, release: "2.4" });
    expect(
      await waitForValue("the port", () => httpGet(meta.address, `/config?name=${option}`)),
    ).toMatchObject({
      status: 200,
      body: `ERR_OBJECT_NOT_FOUND: ${option} is not found`,
    });
  },
);

test("with the HTTP server off, a server runs and leaves a GET unanswered", async () => {
  const meta = cluster.startMeta(0, { ...NO_ZOOKEEPER, http: false });
  const isRunning = async () => (await callServer(meta.address, "loaded", {})).err === "ERR_OK";
  await waitForValue("the port", isRunning);
  const asked = httpGet(meta.address, "/version");
  expect(await isRunning()).toBe(true);
  await cluster.stop(meta);
  expect(await asked).toBeUndefined();
});
