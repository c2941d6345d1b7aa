/**
 * Finds firewall rules, proxies, routing settings and files that client port forwarding left on the lab's hosts. A
 * freshly booted host has none.
 */
import type { Lab } from "../../lab/lab";

const LIST_LEFTOVERS_SCRIPT = `
! command -v nft >/dev/null || nft list tables | grep pulumi_
! command -v iptables >/dev/null || for table in filter nat mangle; do iptables -t $table -S | grep pulumi; done
ip rule | grep iif
ip xfrm policy
pgrep -af 'forwarding-prox[y]'
grep -l 1 /proc/sys/net/ipv4/conf/*/forwarding /proc/sys/net/ipv4/conf/*/route_localnet
ls -d /var/lib/pulumi-zookeeper/forward-* /var/lib/pulumi-zookeeper/closed-* /run/pulumi-zookeeper/forward-* /etc/systemd/system/pulumi-* /etc/systemd/system/*/pulumi-*`;

export async function findForwardingLeftovers(lab: Lab): Promise<string[]> {
  const found = await Promise.all(
    lab.specs.map(async ({ name }) => {
      const { stdout } = await lab.host(name).exec(["sh", "-c", LIST_LEFTOVERS_SCRIPT]);
      return stdout.split("\n").flatMap((line) => (line === "" ? [] : `${name}: ${line}`));
    }),
  );
  return found.flat();
}
