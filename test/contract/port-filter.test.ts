/** Compares whom the reader of firewall rules admits to port 2181 with whom the kernel admits. */
import { includes, toAddresses } from "../../core/host/addresses/ranges";
import { readPortFilter } from "../../core/host/firewall/port-filter";
import { pollUntil } from "../lab/wait";
import {
  buildIptablesToolset,
  connectHosts,
  NFTABLES,
  startNamespaceHost,
  type NamespaceHost,
  type Toolset,
} from "./namespace-host";

const CLIENTS = ["192.0.2.2", "192.0.2.9", "192.0.2.130", "2001:db8::2", "2001:db8::9"];
const SERVER = `require("net").createServer((socket) => socket.destroy()).listen(2181, () => console.log("ready"))`;

/** Prints those of its arguments from which a connection succeeds. */
const CONNECT = `
import socket, sys
for source in sys.argv[1:]:
    try:
        socket.create_connection(("2001:db8::1" if ":" in source else "192.0.2.1", 2181), 0.5, (source, 0))
        print(source)
    except OSError:
        pass`;

const input = (rules: string, policy = "accept") =>
  `chain input { type filter hook input priority 0; policy ${policy}; meta l4proto ipv6-icmp accept; ${rules}; };`;
const nft = (content: string, family = "inet") => `nft 'table ${family} owner { ${content} }'`;

const NFT_CASES = [
  nft(input("tcp dport { 22, 2181-2183 } ip saddr != 192.0.2.1-192.0.2.5 reject with tcp reset")),
  nft(
    input(
      "iif lo accept; ct state established,related accept; ct state invalid drop; ct state new ip saddr 192.0.2.0/25 tcp dport 2181 counter accept",
      "drop",
    ),
  ),
  nft(`set clients { type ipv4_addr; flags interval; elements = { 192.0.2.2, 192.0.2.128/25, 10.0.0.1, 10.0.0.3, 10.0.0.5 comment "a, b" }; };
    ${input('ip saddr @clients accept; ip6 saddr 2001:db8::9 accept; log prefix "drop accept " level info; reject')}`),
  nft(input("ip saddr . tcp dport { 192.0.2.9 . 2181, 192.0.2.2 . 22 } accept; reject")),
  nft(`chain zk { ip saddr 192.0.2.2 accept; ip saddr 192.0.2.9 return; meta nfproto ipv4 reject; };
    ${input("ct state vmap { established : accept, invalid : drop }; tcp dport vmap { 22 : accept, 2181 : goto zk }; reject")}`),
  nft(
    input(
      'iifname "eth*" tcp dport > 1024 jump { ip saddr 192.0.2.9 accept; }; iifname "eth1" accept; reject',
    ),
  ),
  nft(
    input(
      "tcp flags & (fin | syn | rst | ack) != syn ct state new drop; udp dport 2181 accept; ip daddr 192.0.2.1 ip saddr 192.0.2.9 reject",
    ),
  ),
  nft(
    input(
      "tcp flags syn limit rate 100/second ip6 saddr != 2001:db8::2 reject; fib saddr . iif oif missing drop; fib daddr type local accept",
      "drop",
    ),
  ),
  nft("chain early { type filter hook prerouting priority -300; ip saddr 192.0.2.130 drop; };", "ip"),
  `${nft(input("accept"))}; ${nft(input("ip6 saddr 2001:db8::2 reject"), "ip6")}`,
  nft(`flags dormant; ${input("reject")}`),
];

const IPTABLES_CASES = [
  "iptables -A INPUT ! -s 192.0.2.0/29 -p tcp -m multiport --dports 22,2181:2183 -m comment --comment 'x -j ACCEPT' -j REJECT",
  `iptables -N zk; iptables -A INPUT -i lo -j ACCEPT; iptables -A INPUT -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT
    iptables -A INPUT -p tcp --syn --dport 2181 -j zk; iptables -A zk -s 192.0.2.9 -j RETURN
    iptables -A zk -m iprange --src-range 192.0.2.5-192.0.2.200 -j ACCEPT; iptables -P INPUT DROP`,
  "ip6tables -A INPUT -p tcp -s 2001:db8::9 -j REJECT; iptables -A INPUT -p udp -j DROP; iptables -A INPUT -i eth1 -j DROP",
  "iptables -A INPUT -m addrtype ! --dst-type LOCAL -j DROP; iptables -A INPUT -i eth+ -d 192.0.2.1 -s 192.0.2.2 -j REJECT",
  "iptables -t mangle -A PREROUTING -s 192.0.2.130 -j DROP; iptables -A FORWARD -j DROP",
];

function buildToolset(backend: "legacy" | "nft", more: Toolset["programs"] = {}): Toolset {
  const program = buildIptablesToolset(backend).programs["iptables"]!;
  return buildIptablesToolset(backend, { "iptables-save": program, "ip6tables-save": program, ...more });
}

describe.each([
  ["nftables", NFTABLES, NFT_CASES],
  ["legacy iptables", buildToolset("legacy"), IPTABLES_CASES],
  ["iptables that keeps its rules in nftables", buildToolset("nft", NFTABLES.programs), IPTABLES_CASES],
])("with %s", (_, toolset, cases) => {
  let server: NamespaceHost;
  let client: NamespaceHost;
  const run = (machine: NamespaceHost, command: string) =>
    expect(machine.run(`set -e; ${command}`)).toMatchObject({ status: 0 });

  beforeEach(async () => {
    server = await startNamespaceHost("zk1", toolset, SERVER);
    client = await startNamespaceHost("app1", toolset, SERVER);
    connectHosts(server, client);
    run(server, "ip address add 2001:db8::1/64 dev eth0 nodad");
    for (const address of CLIENTS.slice(1))
      run(client, `ip address add ${address}${address.includes(":") ? "/64 nodad" : "/24"} dev eth0`);
  });
  afterEach(() => [server, client].forEach((machine) => machine.stop()));

  const connect = () =>
    client
      .run(`python3 -c '${CONNECT}' ${CLIENTS.join(" ")}`)
      .stdout.split("\n")
      .filter(Boolean);

  test.each(cases)("%s", async (rules) => {
    // Until the bridge forwards and the neighbours are known, a timeout would not be the firewall's doing.
    await pollUntil("all clients connect", async () =>
      connect().length === CLIENTS.length ? undefined : "not yet",
    );
    run(server, rules);
    const filter = await readPortFilter(server.host);
    const assume = (condition: string) => {
      throw new Error(`not understood: ${condition}`);
    };
    const admitted = CLIENTS.filter((address) =>
      filter.entrances.some((entrance) =>
        includes(filter.admit(entrance, 2181, assume), toAddresses([address])),
      ),
    );
    expect(admitted).toEqual(connect());
  });
});
