/** The forwarding scripts with real firewall tools. `old-hosts.test.ts` runs the same tests with nftables 0.9.8. */
import { testForwarding } from "./forwarding-suite";
import { buildIptablesToolset, NFTABLES } from "./namespace-host";
import { PYTHON_2 } from "./pythons";

describe.each([
  ["nftables", NFTABLES],
  [
    "iptables alone, bash as sh, and Python 2.7",
    { ...buildIptablesToolset("legacy", { sh: "/bin/bash" }), python: PYTHON_2 },
  ],
  [
    "iptables, and a fake nft that cannot load the forwarding",
    buildIptablesToolset("nft", { nft: `${__dirname}/scripts/fake-old-nft.sh` }),
  ],
])("with %s", (_, toolset) => testForwarding(() => toolset));
