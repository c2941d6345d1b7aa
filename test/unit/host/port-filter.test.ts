/** Tests the estimate of whether a host's own firewall admits only some clients to port 2181. */
import { chooseMark, findMarkSensitiveRule } from "../../../core/host/firewall/marks";
import { restrictsPort } from "../../../core/host/firewall/port-filter";

const formatChain = (rules: string, chain = "input", table = "owner") =>
  `table inet ${table} {\n\tchain ${chain} {\n\t\t${rules}\n\t}\n}\n`;
const UFW = "-P INPUT DROP\n-A ufw-before-input -i lo -j ACCEPT\n-A ufw-user-input";
const FIREWALLD = formatChain("reject with icmpx admin-prohibited", "filter_INPUT");

test.each([
  ["a rejection of other addresses", formatChain("tcp dport 2181 ip saddr != { 192.0.2.7 } reject")],
  ["ufw with an allow-list", `${UFW} -s 192.0.2.7/32 -p tcp -m tcp --dport 2181 -j ACCEPT`],
  ["ufw that admits a network to every port", `${UFW} -s 192.0.2.0/24 -j ACCEPT`],
  ["a chain for the port", "-P INPUT ACCEPT\n-A INPUT -p tcp -m tcp --dport 2181 -j ZOOKEEPER"],
  ["a zone of firewalld", FIREWALLD + formatChain("tcp dport 2181 accept", "filter_IN_internal_allow")],
])("%s restricts the port", (_, listing) => expect(restrictsPort(listing, 2181)).toBe(true));

test.each([
  ["an empty firewall", ""],
  ["ufw with an open range", `${UFW} -p tcp -m multiport --dports 22,2000:3000 -j ACCEPT`],
  ["firewalld's default zone", FIREWALLD + formatChain("tcp dport 2181 accept", "filter_IN_public_allow")],
  ["a rule for another port", formatChain("tcp dport { 12181, 21810 } drop")],
  ["Docker", "-P INPUT ACCEPT\n-P FORWARD DROP\n-A DOCKER-ISOLATION-STAGE-2 -o docker0 -j DROP"],
  ["our own rule", formatChain("tcp dport 2181 reject", "input", "pulumi_zookeeper_2181")],
])("%s does not restrict the port", (_, listing) => expect(restrictsPort(listing, 2181)).toBe(false));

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
