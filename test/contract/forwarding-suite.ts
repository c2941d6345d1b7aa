/**
 * The tests of the forwarding scripts, which must pass with every firewall tool. The servers are fakes that greet each
 * client with their own name and the client's address.
 */
import { once } from "node:events";
import { tryForwardingScript } from "../../core/host/firewall/forwarding";
import { renderTextfileScript } from "../../core/monitoring/textfile";
import { RESERVED_ADDRESS } from "../../core/zookeeper/protocol/srvr";
import {
  beginForwarding,
  prepareForwarding,
  readForwardedClients,
  readForwardingState,
  removeForwarding,
  stopForwarding,
  toBeginForwardingParams,
  type Forwarding,
} from "../../core/zookeeper/server/forwarding-rules";
import { closeClientPort, openClientPort } from "../../core/zookeeper/server/port-rule";
import { pollUntil } from "../lab/wait";
import { connectHosts, startNamespaceHost, type NamespaceHost, type Toolset } from "./namespace-host";

const [CLIENT, OLD, NEW] = ["192.0.2.1", "192.0.2.2", "192.0.2.3"];
const FORWARDED = `new sees ${OLD}`;

const buildServer = (name: string, ports: readonly number[]) => `
  for (const port of ${JSON.stringify(ports)})
    require("node:net")
      .createServer((socket) => socket.on("error", () => {}).resume().write("${name} sees " + socket.remoteAddress + "\\n"))
      .listen(port, "0.0.0.0", () => console.log("ready"))`;

const DESCRIBE_HOST = `
  ! command -v nft >/dev/null || nft list tables | grep pulumi
  ! command -v iptables >/dev/null || for table in nat mangle; do iptables -t $table -S | grep pulumi; done
  ip rule; grep . /proc/sys/net/ipv4/conf/*/forwarding /proc/sys/net/ipv4/conf/*/route_localnet
  find /run /var/lib -name 'forward-*'`;

function readGreeting(machine: NamespaceHost, address: string, port = 2181): string {
  return machine.run(`timeout 1 bash -c 'head -n 1 </dev/tcp/${address}/${port}'`).stdout.trim();
}

export function testForwarding(getToolset: () => Toolset | Promise<Toolset>): void {
  let toolset: Toolset;
  let client: NamespaceHost, old: NamespaceHost, destination: NamespaceHost;
  let forwarding: Forwarding;
  let untouched: string;

  beforeAll(async () => {
    toolset = await getToolset();
    [client, old, destination] = await Promise.all([
      startNamespaceHost("client", toolset, buildServer("client", [2181])),
      startNamespaceHost("old", toolset, buildServer("old", [2181])),
      startNamespaceHost("new", toolset, buildServer("new", [2182, 2282])),
    ]);
    connectHosts(client, old, destination);
    const pairs = [[2181, 2182] as const, [2281, 2282] as const];
    forwarding = { host: old.host, port: 2181, toAddress: NEW, pairs };
    untouched = old.run(DESCRIBE_HOST).stdout;
  }, 120_000);
  afterAll(() => [client, old, destination].forEach((machine) => machine.stop()));

  test("a trial leaves nothing behind", async () => {
    const trial = { ...tryForwardingScript, parse: ({ stdout }: { stdout: string }) => stdout };
    expect(await old.host.exec(trial, toBeginForwardingParams(forwarding))).toBe("ready\n");
    expect(old.run(DESCRIBE_HOST).stdout).toBe(untouched);
  });

  test("after the preparation, even if repeated, clients still reach the host's own server", async () => {
    await prepareForwarding(forwarding);
    const prepared = old.run("ip rule").stdout;
    await prepareForwarding(forwarding);
    expect(old.run("ip rule").stdout).toBe(prepared);
    expect([readGreeting(client, OLD), await readForwardingState(forwarding)]).toEqual([
      `old sees ${CLIENT}`,
      "left",
    ]);
  });

  test("a neighbour cannot reach the host's loopback addresses", async () => {
    await prepareForwarding(forwarding);
    const route = `ip route add 127.0.0.5 via ${OLD} src ${CLIENT} table local`;
    expect(client.run(`echo 1 >/proc/sys/net/ipv4/conf/eth0/route_localnet && ${route}`)).toMatchObject({
      status: 0,
    });
    expect([readGreeting(client, OLD), readGreeting(client, "127.0.0.5")]).toEqual([
      `old sees ${CLIENT}`,
      "",
    ]);
  });

  test("remote and local clients are forwarded past a closed port, except at the reserved address", async () => {
    await closeClientPort(old.host, { port: 2181 });
    await beginForwarding(forwarding);
    await beginForwarding(forwarding);
    const listRules = "iptables -t nat -S | grep to-destination || nft list ruleset | grep 'dnat to'";
    expect(old.run(listRules).stdout.trim().split("\n")).toHaveLength(forwarding.pairs.length);
    expect([
      readGreeting(client, OLD),
      readGreeting(client, OLD, 2281),
      readGreeting(old, OLD),
      readGreeting(old, "127.0.0.1"),
      readGreeting(old, RESERVED_ADDRESS),
      readGreeting(old, CLIENT),
      await readForwardingState(forwarding),
    ]).toEqual([
      FORWARDED,
      FORWARDED,
      FORWARDED,
      FORWARDED,
      "old sees 127.0.0.1",
      `client sees ${OLD}`,
      "kept",
    ]);
  });

  test("the monitoring script asks the host's own server, and not the destination", () => {
    const command = `bash -xs ${OLD} 2181 /run <<"SCRIPT"\n${renderTextfileScript()}SCRIPT`;
    const { stderr: trace } = old.run(command);
    expect(trace).toContain("answer='old sees 127.0.0.1'");
  });

  test("the host does not become a router", () => {
    destination.run("ip address add 198.51.100.3 dev lo");
    old.run(`ip route add 198.51.100.3 via ${NEW}`);
    client.run(`ip route add 198.51.100.3 via ${OLD}; ip route add ${NEW} via ${OLD}`);
    old.run("echo 0 | tee /proc/sys/net/ipv4/conf/*/send_redirects");
    expect([
      readGreeting(old, "198.51.100.3", 2182),
      readGreeting(client, "198.51.100.3", 2182),
      readGreeting(client, NEW, 2182),
    ]).toEqual([FORWARDED, "", ""]);
  });

  test("a client is listed once it has sent a request, but not for a four-letter word", async () => {
    const connectAndSend = async (bytes: string) => {
      const session = client.start(
        `bash -c 'exec 3<>/dev/tcp/${OLD}/2181; printf "${bytes}" >&3; head -n 1 <&3; cat'`,
      );
      await once(session.stdout!, "data");
      const listed = await readForwardedClients(forwarding);
      session.stdin!.end();
      await once(session, "exit");
      return listed
        .filter(({ secondsAgo }) => secondsAgo < 30)
        .map(({ address, port }) => [address, typeof port]);
    };
    expect((await connectAndSend("srvr")).filter(([, port]) => port === "undefined")).toEqual([]);
    expect(await connectAndSend("\\0\\0\\0\\10")).toEqual(
      expect.arrayContaining([
        [CLIENT, "number"],
        [CLIENT, "undefined"],
      ]),
    );
  });

  test("after a reload of the firewall, no client reaches the closed server, and the forwarding returns", async () => {
    expect(old.run(toolset.flush).status).toBe(0);
    const greetings = new Set<string>();
    await pollUntil(
      "the port is forwarded again",
      async () => {
        const latest = [readGreeting(old, "127.0.0.1"), readGreeting(client, OLD)];
        for (const greeting of latest) greetings.add(greeting);
        return latest.every((greeting) => greeting === FORWARDED) ? undefined : latest.join();
      },
      20_000,
    );
    expect([...greetings].filter((greeting) => greeting.startsWith("old"))).toEqual([]);
  });

  test("once stopped, the host's own server has its clients back, and removal restores the host", async () => {
    await openClientPort(old.host, { port: 2181 });
    await stopForwarding(forwarding);
    expect(readGreeting(client, OLD)).toBe(`old sees ${CLIENT}`);
    await removeForwarding(forwarding);
    expect([old.run(DESCRIBE_HOST).stdout, await readForwardingState(forwarding)]).toEqual([
      untouched,
      "none",
    ]);
  });

  test("forwarding can begin without the preparation", async () => {
    await beginForwarding(forwarding);
    expect([readGreeting(client, OLD), await readForwardingState(forwarding)]).toEqual([FORWARDED, "unkept"]);
  });
}
