/** The version decides whether a server is told to reload or is restarted. So it must be that of the running server. */
import { observeClickHouse } from "../../../core/clickhouse/observe";
import { World } from "../world";
import { desired, httpSaying, play } from "./scene";

test.each([
  ["runs the version from before an upgrade of its package", true, "18.16.1"],
  ["is stopped, and will start with the installed version", false, "24.8.4.13"],
])("a server that %s", async (_, running, version) => {
  const world = new World(["ck1"]);
  const host = world.host("ck1");
  play(host, { running, peers: [] });
  if (running) host.dial = async () => httpSaying("18.16.1\n");
  host.answer = (text) =>
    text.includes("--version") ? "ClickHouse server version 24.8.4.13 (official build).\n" : "";

  const hosts = { ck1: { connection: { host: "10.0.0.31" } } };
  const { servers } = await observeClickHouse(world, desired({ hosts }));

  expect(servers).toMatchObject([{ name: "ck1", version }]);
});
