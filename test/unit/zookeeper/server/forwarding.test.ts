/** Tests parsing the clients that nftables has recorded, and refusing clients that cannot be forwarded. */
import { checkClientsUseIpv4 } from "../../../../core/migration/preflight/check-forwarding";
import { parseRecentClient } from "../../../../core/host/firewall/forwarding";

test.each([
  ["192.0.2.7 . 43210 expires 9m58s500ms", { address: "192.0.2.7", port: 43210, secondsAgo: 1.5 }],
  ["192.0.2.7 . 43210 timeout 10m expires 600s", { address: "192.0.2.7", port: 43210, secondsAgo: 0 }],
  ["192.0.2.7 expires 6d23h ", { address: "192.0.2.7", secondsAgo: 3600 }],
])("parses the nftables set element %s", (element, seen) => expect(parseRecentClient(element)).toEqual(seen));

test("a client over IPv6 is refused", () => {
  const buildClient = (address: string) => ({
    server: "zk-old1",
    own: { address, port: 2181 },
    peer: { address, port: 40000 },
  });
  expect(
    checkClientsUseIpv4([buildClient("192.0.2.7"), buildClient("2001:db8::7")]).map(({ where }) => where),
  ).toEqual(["2001:db8::7"]);
});
