/** Tests that IPv6 addresses get brackets beside a port, and are recognized in every spelling. */
import { mkdtempDisposableSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { toConfigFile } from "../../../core/consumers/clickhouse/config-file";
import { createServerClassifier, observeEnsembleConnections } from "../../../core/consumers/connections";
import { lookUpServers, readNetworkTablesScript, readOwnAddresses } from "../../../core/host/addresses";
import { joinHostAndPort, splitHostAndPort } from "../../../core/host/host-and-port";
import { formatEnsembleConnectString } from "../../../core/zookeeper/config/args";
import { toEnsemble } from "../../../core/zookeeper/server/build-ensemble";
import { buildConfigXml, buildEnsembleXml } from "../clickhouse/fake-server";
import { FakeHost } from "../fake-host";
import { createShellHost } from "../shell";
import { fakeNameResolution, fakeSockets, formatFibTrie, IF_INET6 } from "../sockets";
import { buildEnsembleArgs } from "../zookeeper/samples";

const SIDES = { from: { addresses: ["old.example:2181"] }, to: { addresses: ["[FD00:0::21]:2181"] } };

function createHost(): FakeHost {
  const host = new FakeHost("app1");
  fakeNameResolution(host, { "old.example": ["10.0.0.11", "fd00::11"] });
  return host;
}

test.each([
  ["[fd00::21]:2181", "fd00::21", "2181"],
  ["[fd00::21]", "fd00::21", ""],
  ["10.0.0.21:2181", "10.0.0.21", "2181"],
  ["zk1", "zk1", ""],
])("%s is the host %s with the port %j", (server, host, port) => {
  expect(splitHostAndPort(server)).toEqual([host, port]);
  expect(joinHostAndPort(host, port)).toBe(server);
});

test("an ensemble's connect string and ClickHouse's <host> have brackets", () => {
  const args = buildEnsembleArgs({ hosts: { zk1: { connection: { host: "fd00::21" } } } });
  const { addresses, connectString } = toEnsemble("target", args);
  expect([connectString, formatEnsembleConnectString(args)]).toEqual(["[fd00::21]:2181", "[fd00::21]:2181"]);

  const file = toConfigFile({ path: "/config.xml", elements: ["zookeeper"] });
  const buildXml = (host: string) => buildConfigXml(buildEnsembleXml("zookeeper", host));
  const edited = file.write(Buffer.from(buildXml("10.0.0.11")), "zookeeper", addresses);
  expect(String(edited)).toBe(buildXml("[fd00::21]"));
  expect(file.read(edited, "zookeeper")).toEqual(addresses);
});

test("a host's own addresses include the IPv6 ones that identify it", async () => {
  const host = createHost();
  host.files.set("/proc/net/fib_trie", formatFibTrie("10.0.0.31")).set("/proc/net/if_inet6", IF_INET6);
  expect([...(await readOwnAddresses(host))]).toEqual(["10.0.0.31", "fd00::31"]);
});

test("the script prints the tables that the kernel has", () => {
  using directory = mkdtempDisposableSync(join(tmpdir(), "tables-"));
  const { fallback: runInShell } = createShellHost("app1", ["read-network-tables.sh"]);
  const readTables = () => runInShell(readNetworkTablesScript, { directory: directory.path }, {});
  expect(readTables()).toBe("");
  writeFileSync(join(directory.path, "fib_trie"), "IPv4\n");
  expect(readTables()).toBe("IPv4\n");
  writeFileSync(join(directory.path, "if_inet6"), "IPv6\n");
  expect(readTables()).toBe("IPv4\nIPv6\n");
});

test.each([
  ["[fd00::11]:2181", { isFrom: true, isTo: false }],
  ["[fd00::21]", { isFrom: false, isTo: true }],
  ["[fd00::21]:2182", { isFrom: false, isTo: false }],
])("%s in a file names %j", async (server, sides) => {
  expect((await createServerClassifier(createHost(), SIDES, [server]))([server])).toEqual(sides);
});

test("a name is looked up as servers with brackets", async () => {
  expect(await lookUpServers(createHost(), ["old.example:2181", "[fd00::21]"])).toEqual([
    "10.0.0.11:2181",
    "[fd00::11]:2181",
    "[fd00::21]",
  ]);
});

test("a connection over IPv6 is recognized", async () => {
  const host = createHost();
  fakeSockets(host, { peers: ["fd00::21:2181"] });
  expect(await observeEnsembleConnections(host, SIDES)).toMatchObject({ done: true });
});
