/** Runs a fake application, `boot/orders.py`, on the lab's empty hosts, and declares it as a generic consumer. Needs systemd. */
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { lt } from "semver";
import type { Lab } from "./lab";
import { filterByRole } from "./layout";
import type { Release } from "./releases";
import { runOrThrow } from "./shell";
import { toConnectionConfig } from "./stack-config";

const PROGRAM = "/usr/local/lib/orders.py";
const PROPERTIES = "/etc/orders/server.properties";
const HEALTH =
  "rm -f /run/orders.answered; timeout 20 sh -c 'until [ -e /run/orders.answered ]; do sleep 0.1; done'";

export async function startOrdersService(lab: Lab): Promise<void> {
  const files = {
    [PROGRAM]: readFileSync(join(__dirname, "boot/orders.py"), "utf8"),
    [PROPERTIES]: `zookeeper.connect=${lab.inventory.old}\n`,
    "/etc/systemd/system/orders.service": `[Service]\nExecStart=/usr/bin/python3 ${PROGRAM} ${PROPERTIES}\n`,
  };
  for (const { name } of filterByRole(lab.specs, "app")) {
    const host = lab.host(name);
    for (const [path, content] of Object.entries(files)) {
      mkdirSync(dirname(host.toMachinePath(path)), { recursive: true });
      writeFileSync(host.toMachinePath(path), content);
    }
    const script = `systemctl daemon-reload; systemctl start orders; ${HEALTH}`;
    await runOrThrow(host.buildNsenterCommand(["sh", "-ec", script]));
  }
}

/**
 * Returns the consumer's declaration. Its hosts are restarted all at once, an argument that 0.9.0 renamed.
 * @param release the one that reads the declaration. @default this checkout
 */
export function buildOrdersConsumer({ inventory }: Lab, release?: Release): Record<string, unknown> {
  const hosts = Object.values(inventory.hosts).filter(({ role }) => role === "app");
  return {
    kind: "generic",
    hosts: Object.fromEntries(hosts.map((host) => [host.name, { connection: toConnectionConfig(host) }])),
    files: [{ path: PROPERTIES, key: "zookeeper.connect" }],
    restart: "systemctl restart orders",
    stop: "systemctl stop orders",
    health: HEALTH,
    after: ["clickhouse"],
    ...(release && lt(release.version, "0.9.0") ? { rollout: "allAtOnce" } : { maxUnavailable: "100%" }),
  };
}
