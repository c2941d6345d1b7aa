/** The forwarding scripts with real firewall tools. `old-hosts.test.ts` runs the same tests with nftables 0.9.8. */
import { testForwarding } from "./forwarding-suite";
import { buildIptablesToolset, NFTABLES } from "./namespace-host";

describe.each([
  ["nftables", NFTABLES],
  ["iptables alone, and bash as sh", buildIptablesToolset("legacy", { sh: "/bin/bash" })],
])("with %s", (_, toolset) => testForwarding(() => toolset));

describe("with iptables, a fake nft that cannot load the forwarding, and Perl instead of Python", () =>
  testForwarding(() => ({
    ...buildIptablesToolset("nft", { nft: `${__dirname}/scripts/fake-old-nft.sh` }),
    hidden: /^python/,
  })));
