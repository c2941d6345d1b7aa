/** Tests whether a host's own firewall admits only some clients to port 2181. The contract test of this name asks the kernel. */
import { formatAddresses, intersect, subtract, toAddresses } from "../../../core/host/addresses/ranges";
import { chooseMark, findMarkSensitiveRule } from "../../../core/host/firewall/marks";
import { isPortFiltered, listRulesScript } from "../../../core/host/firewall/port-filter";
import { FakeHost } from "../fake-host";

const formatTable = (name: string, chains: Record<string, string>) =>
  `table inet ${name} {\n${Object.entries(chains)
    .map(([chain, rules]) => `\tchain ${chain} {\n${rules}\n\t}\n`)
    .join("")}}\n`;
const HOOK = "type filter hook input priority 0; policy accept;\n";
const formatInput = (rules: string, table = "owner") => formatTable(table, { input: HOOK + rules });
const UFW =
  "-P INPUT DROP\n-N ufw-user-input\n-A INPUT -i lo -j ACCEPT\n-A INPUT -j ufw-user-input\n-A ufw-user-input";
const formatZones = (dispatch: string) =>
  formatTable("firewalld", {
    filter_INPUT: `${HOOK}jump filter_INPUT_ZONES\nreject with icmpx admin-prohibited`,
    filter_INPUT_ZONES: `${dispatch} goto filter_IN_internal\ngoto filter_IN_public`,
    filter_IN_internal: "tcp dport 2181 accept",
    filter_IN_public: "tcp dport 22 accept",
  });
const IPSET =
  "-A INPUT -m set ! --match-set clients src -j DROP\n# ipset: create clients hash:net family inet\n# ipset: add clients";

function isFiltered(listing: string): Promise<boolean> {
  const addresses = "# address: lo 127.0.0.1\n# address: eth0 192.0.2.11\n# address: docker0 172.17.0.1";
  return isPortFiltered(
    new FakeHost("zk1").on(listRulesScript, () => `${listing}\n${addresses}`),
    2181,
  );
}

test.each([
  ["a rejection of other addresses", formatInput("tcp dport 2181 ip saddr != { 192.0.2.7 } reject")],
  ["ufw with an allow-list", `${UFW} -s 192.0.2.7/32 -p tcp -m tcp --dport 2181 -j ACCEPT`],
  ["ufw that admits a network to every port", `${UFW} -s 192.0.2.0/24 -j ACCEPT`],
  ["a zone of firewalld for some addresses", formatZones("ip saddr 192.0.2.0/24")],
  ["an ipset", `${IPSET} 192.0.2.0/24`],
  ["a condition that is not understood", "-A INPUT -m geoip ! --source-country NL -j DROP"],
  ["a program that decides", formatInput("tcp dport 2181 queue to 1")],
  ["a rule whose comment mentions us", '-A INPUT -m comment --comment "see pulumi-zookeeper" -j DROP'],
  ["a rule with a comment like our names", "-A INPUT -m comment --comment pulumi_zk_prod -j DROP"],
  [
    "a rule of nft whose comment mentions us",
    formatInput('tcp dport 2181 drop comment "pulumi-zookeeper stack"'),
  ],
  ["a set that is named after the stack", `${IPSET} 192.0.2.0/24`.replaceAll("clients", "pulumi-zk-clients")],
])("%s restricts the port", async (_, listing) => expect(await isFiltered(listing)).toBe(true));

test.each([
  ["an empty firewall", ""],
  ["ufw with an open range", `${UFW} -p tcp -m multiport --dports 22,2000:3000 -j ACCEPT`],
  ["a zone of firewalld for the only interface", formatZones('iifname "eth0"')],
  ["an ipset with everybody", `${IPSET} 0.0.0.0/1\n# ipset: add clients 128.0.0.0/1`],
  ["a rule for another port", formatInput("tcp dport { 12181, 21810 } drop")],
  ["a rule against forged addresses", "-A INPUT -s 127.0.0.0/8 ! -i lo -j DROP"],
  [
    "a limit on connections",
    "-A INPUT -p tcp -m connlimit --connlimit-above 50 --connlimit-mask 32 -j REJECT",
  ],
  ["Docker", "-P INPUT ACCEPT\n-P FORWARD DROP\n-A INPUT -i docker0 -j DROP"],
  ["our own rule", formatInput("tcp dport 2181 reject", "pulumi_zookeeper_2181")],
  ["our own rule in iptables", "-A INPUT -m comment --comment pulumi-zookeeper -j DROP"],
  ["our own rule in an old iptables", '-A INPUT -m comment --comment "pulumi-zookeeper" -j DROP'],
  [
    "our own chain",
    "-N pulumi_zk_guard_2181\n-A INPUT -j pulumi_zk_guard_2181\n-A pulumi_zk_guard_2181 -j DROP",
  ],
])("%s does not restrict the port", async (_, listing) => expect(await isFiltered(listing)).toBe(false));

test("sets of addresses are computed and printed in both families", () => {
  const all = toAddresses(["192.0.2.0/25", "192.0.2.128/25", "2001:db8::/126"]);
  const holes = toAddresses(["192.0.2.0/25", "192.0.2.250-2001:db8::1"]);
  expect(subtract(all, holes).map(formatAddresses)).toEqual(["192.0.2.128-192.0.2.249", "2001:db8::2/127"]);
  expect(intersect(all, toAddresses(["192.0.2.7/24"])).map(formatAddresses)).toEqual(["192.0.2.0/24"]);
});

test.each([
  ["-A INPUT -p tcp --dport 2181 -m mark --mark 0x0 -j DROP", true],
  ["-A INPUT -m mark ! --mark 0x0/0xffff0000 -j ACCEPT", true],
  ["-A INPUT -m mark --mark 0x100000/0x100000 -j ACCEPT", true],
  ["meta mark != 0x00000000 accept", true],
  ["meta mark & 0x10000000 == 0x10000000 accept", true],
  ["meta mark { 0x00000000, 0x00000001 } drop", true],
  ["-A KUBE-FIREWALL -m mark --mark 0x8000/0x8000 -j DROP", false],
  ["-A INPUT -m mark --mark 0x1 -j ACCEPT", false],
  ["-A INPUT -m connmark --mark 0x0 -j DROP", false],
  ["-A PREROUTING -m mark --mark 0x0 -j RETURN", false],
  ["meta mark & 0x00008000 != 0x00000000 drop", false],
  ["meta mark != 0x00000000/12 return", true],
  ["meta mark != 0x00000000/3 return", false],
  ["ct mark set meta mark accept", false],
  ["table inet pulumi_zookeeper_2181 {\nmeta mark != 0x10100000 tcp dport 2181 reject", false],
])("whether `%s` tells the proxy's packets from unmarked ones is %s", (listing, expected) =>
  expect(findMarkSensitiveRule(listing, "0x10100000") !== undefined).toBe(expected),
);

test.each([
  ["nothing", [], "0x10100000"],
  ["kube-proxy", ["-A KUBE-MARK-MASQ -j MARK --set-xmark 0x4000/0x4000"], "0x10100000"],
  ["wg-quick", ["32765: not from all fwmark 0xca6c lookup 51820"], "0x10100000"],
  [
    "connection marks",
    ["-A PREROUTING -j CONNMARK --restore-mark --nfmask 0xffffffff --ctmask 0xffffffff"],
    "0x10100000",
  ],
  ["the default itself", ["meta mark set 0x10100000"], "0x2020"],
  ["Calico", ["-A cali-OUTPUT -m mark ! --mark 0x100000/0xfff00000 -j DROP"], "0x2020"],
  ["Calico, as nftables prints a comparison", ["meta mark != 0x00000000/12 drop"], "0x2020"],
  ["Calico, as nftables prints an assignment", ["meta mark set meta mark & 0x0000ffff"], "0x2020"],
  [
    "programs that leave no two bits free",
    ["meta mark & 0xffff0000 != 0x00000000 drop", "1001: from all fwmark 0x100/0xff00 lookup 1"],
    "0x10100000",
  ],
  [
    "Tailscale and a low field",
    ["5210: from all fwmark 0x80000/0xff0000 lookup main", "meta mark & 0x00000030 == 0x10 accept"],
    "0x808",
  ],
])("on a host whose marks are those of %s, the proxy's is chosen", (_, rules, expected) =>
  expect(chooseMark(rules.map((rule) => `# mark: ${rule}`).join("\n"))).toBe(expected),
);
