/**
 * `Pulumi.lab.yaml`: the stack configuration for a lab, written together with the inventory. It has the paths of the
 * lab's keys. Its only secret is the password of a TLS lab's stores, which is discarded with that lab.
 */
import { rmSync, writeFileSync } from "node:fs";
import { resolve } from "node:path";
import { stringify } from "yaml";
import { ENSEMBLE_FILES } from "./clickhouse-config";
import { SLOW_LINK_PORT } from "./fleet/hosts";
import type { Inventory, InventoryHost } from "./inventory";
import * as layout from "./layout";
import { PEGASUS_ROOT, readGuideConsumer } from "./pegasus-hosts";
import { getSecureTargetArgs } from "./security";
import { SOURCE_LAYOUTS } from "./source-layouts";
import { HAS_SINGLE_ID } from "./user-namespace";

/** The name of the lab's Pulumi stack: `lab` for lab 0, and `labN` for lab N. */
export const STACK_NAME = layout.LAB_NUMBER === 0 ? "lab" : `lab${layout.LAB_NUMBER}`;
export const STACK_CONFIG = resolve(__dirname, "../..", `Pulumi.${STACK_NAME}.yaml`);

export function writeStackConfig(inventory: Inventory): void {
  const config = Object.fromEntries(
    Object.entries(buildStackConfig(inventory, { rehearses: true })).map(([key, value]) => [
      `pulumi-zookeeper:${key}`,
      value,
    ]),
  );
  writeFileSync(STACK_CONFIG, stringify({ config }));
}

export function removeStackConfig(): void {
  rmSync(STACK_CONFIG, { force: true });
}

/** Returns the command-line options that point `pulumi-zookeeper init` at the lab. */
export function buildInitOptions({ hosts, distribution }: Inventory, archive = distribution.path): string[] {
  const all = Object.values(hosts);
  const [first] = all as [InventoryHost];
  const target = layout.filterByRole(all, "new-zookeeper").map(({ address }) => address);
  const options = {
    source: first.address,
    target: target.join(","),
    "ssh-key": first.keyPath,
    distribution: archive,
  };
  return Object.entries(options).flatMap(([name, value]) => [`--${name}`, value]);
}

export interface StackOptions {
  /**
   * Configures the load in test/lab/load as the consumer's writers, with its commands to pause and resume, and its address.
   * @default false
   */
  readonly withLoad?: boolean;
  /**
   * Leaves `rehearseRollback` at the product's default. Every test through Pulumi does; fault loops save the JVM restart.
   * @default false
   */
  readonly rehearses?: boolean;
}

/** Returns the stack configuration without the project prefix on its keys, so that tests can override parts of it. */
export function buildStackConfig(inventory: Inventory, options: StackOptions = {}): Record<string, unknown> {
  const selectHostsByRole = (role: layout.Role) =>
    Object.fromEntries(
      Object.entries(inventory.hosts)
        .filter(([, host]) => host.role === role)
        .map(([name, host]) => [
          name,
          {
            connection: toConnectionConfig(host),
            ...(inventory.source.byName && role.endsWith("zookeeper") && { address: name }),
          },
        ]),
    );
  const first = Object.values(inventory.hosts)[0] as InventoryHost;
  const { layout: sourceLayout = "script" } = inventory.source;
  const { buildCommand } = SOURCE_LAYOUTS[sourceLayout];
  const { options: moveOptions, ...consumers } = buildConsumerConfig(inventory, selectHostsByRole, options);
  return {
    ssh: { user: first.user, privateKeyFile: first.keyPath, ...buildJumpHostConfig(inventory) },
    source: {
      hosts: selectHostsByRole("old-zookeeper"),
      clientPort: layout.ZK_CLIENT_PORT,
      ...(sourceLayout === "script" && { dataDir: layout.ZK_DATA_DIR, dataLogDir: layout.ZK_DATA_LOG_DIR }),
      ...(buildCommand && {
        start: buildCommand("start", inventory.source),
        stop: buildCommand("stop", inventory.source),
      }),
    },
    target: {
      hosts: selectHostsByRole("new-zookeeper"),
      distribution: { path: inventory.distribution.path, sha512: inventory.distribution.sha512 },
      jvm: { initialHeap: "256m", maxHeap: "768m", flags: layout.getLabJvmFlags("target") },
      ...(HAS_SINGLE_ID && { runAs: "root" }),
      ...(inventory.security && getSecureTargetArgs(inventory.security)),
    },
    ...consumers,
    options: {
      ...(moveOptions as object | undefined),
      ...(!options.rehearses && { rehearseRollback: false }),
    },
  };
}

/** Scenario `pegasus` moves only the metadata, as a tree. `full` moves the whole ensemble. */
function buildConsumerConfig(
  { scenario, hosts, clickhouse: servers }: Inventory,
  selectHostsByRole: (role: layout.Role) => Record<string, unknown>,
  options: StackOptions,
): Record<string, unknown> {
  const clickhouse = {
    kind: "clickhouse",
    hosts: selectHostsByRole("clickhouse"),
    restart: "/usr/local/bin/clickhouse-service restart",
    stop: "/usr/local/bin/clickhouse-service stop",
    ...(options.withLoad ? { writers: buildLoadWritersConfig(ENSEMBLE_FILES[servers.layout]) } : {}),
  };
  const pegasus = {
    ...readGuideConsumer(Object.values(hosts).filter(({ role }) => role === "pegasus-meta")),
    metas: selectHostsByRole("pegasus-meta"),
  };
  switch (scenario) {
    case "clickhouse":
    case "clickhouse-single":
    case "clickhouse-spares":
      return { consumers: { clickhouse } };
    case "fleet":
      return { consumers: { clickhouse: { ...clickhouse, hosts: selectHostsByRole("fleet") } } };
    case "pegasus":
    case "pegasus-single":
      return {
        consumers: { pegasus: { ...pegasus, method: "copy" } },
        options: { strategy: { kind: "tree", roots: [PEGASUS_ROOT] } },
      };
    case "full":
      return { consumers: { clickhouse, pegasus } };
    default:
      return { consumers: {} };
  }
}

/**
 * Declares the load generator, which connects from the bridge, as the consumer's writers. It resumes on whichever
 * ensemble ClickHouse's configuration names, so the same command works after a migration, a rollback and an undone
 * move.
 */
function buildLoadWritersConfig(ensembleFile: string): Record<string, unknown> {
  return {
    pause: [{ run: "writers pause", on: "ck1" }],
    resume: [{ run: `writers follow ${ensembleFile}`, on: "ck1" }],
    addresses: [layout.BRIDGE_ADDRESS],
  };
}

function buildJumpHostConfig({ hosts, link }: Inventory): Record<string, unknown> {
  const jumpHost = Object.values(hosts).find(({ role }) => role === "jump");
  if (!jumpHost) return {};
  return { proxy: { ...toConnectionConfig(jumpHost), port: link ? SLOW_LINK_PORT : jumpHost.sshPort } };
}

export function toConnectionConfig(host: InventoryHost): Record<string, unknown> {
  return { host: host.address, port: host.sshPort, hostKey: host.hostKey };
}
