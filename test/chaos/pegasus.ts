/**
 * A Pegasus cluster as the explorer's subject. We create another table before each check, and no table may be missing
 * or changed. The replica servers must never restart.
 */
import { buildLabArguments } from "../lab/arguments";
import type { Lab } from "../lab/lab";
import { PEGASUS_CONFIG } from "../lab/pegasus-hosts";
import { pollUntil } from "../lab/wait";
import { PegasusCluster, type PegasusClusterState, type PegasusMethod } from "../e2e/direct/pegasus";
import { listAddresses, type Side, type Subject } from "./subject";

/**
 * How many versions of config.ini are expected: one for each list of servers. `recover` also turns
 * `recover_from_replica_server` on and off.
 */
const CONFIG_VERSIONS = { copy: 2, recover: 5 } as const satisfies Record<PegasusMethod, number>;

export function createPegasusSubject(lab: Lab, method: PegasusMethod): Subject {
  const cluster = new PegasusCluster(lab);
  const tables = new Tables(cluster);
  return {
    lab,
    args: buildArguments(lab, method),
    clients: listAddresses(cluster.metas),
    configs: cluster.metas.map(({ name }) => ({ host: name, path: PEGASUS_CONFIG })),
    intendedTexts: CONFIG_VERSIONS[method],
    movesAll: false,
    forwards: false,
    load: { inserts: 0, znodes: 10 },
    waitUntilConsumersHealthy: async (active) => {
      await cluster.readStateOnceHealthy();
      await waitForMetasOnSide(cluster, active);
      await tables.createTable();
    },
    verifyConsumerData: () => tables.verifyTablesUnchanged(),
    forget: () => tables.resetKnownTables(),
  };
}

function buildArguments(lab: Lab, method: PegasusMethod) {
  const args = buildLabArguments(lab.inventory);
  (args.consumers["pegasus"] ?? {})["method"] = method;
  // The `recover` method rebuilds the metadata from the replica servers, so no ZooKeeper data needs to be copied.
  return method === "recover" ? { ...args, strategy: { kind: "none" } } : args;
}

async function waitForMetasOnSide(cluster: PegasusCluster, active: Side): Promise<void> {
  const wanted = cluster.getConnectString(active === "source" ? "old" : "new");
  await pollUntil(`every meta has loaded ${wanted}`, async () => {
    const lists = await cluster.readLoadedHostsLists();
    return lists.every((list) => list === wanted) ? undefined : lists.join("; ");
  });
}

class Tables {
  private made = 0;
  private known: PegasusClusterState | undefined;

  constructor(private readonly cluster: PegasusCluster) {}

  async createTable(): Promise<void> {
    const name = `chaos${++this.made}`;
    const answer = await this.cluster.runPegasusShell(`create ${name} -p 1 -e made=by_chaos`);
    if (!answer.includes(`create app "${name}" succeed`)) throw new Error(answer);
  }

  async verifyTablesUnchanged(): Promise<void> {
    const now = await this.cluster.readStateOnceHealthy();
    const before = this.known;
    const names = now.tables.map((line) => line.split(" ")[1]);
    const missing = [
      ...["stat", "temp", "t1", `chaos${this.made}`].filter((name) => !names.includes(name)),
      ...(before?.tables ?? []).filter((line) => !now.tables.includes(line)),
    ];
    if (missing.length > 0)
      throw new Error(`missing or changed: ${missing.join("; ")}; found ${now.tables.join("; ")}`);
    for (const what of ["level", "root", "nodes", "replicaServers"] as const) {
      if (before && String(before[what]) !== String(now[what]))
        throw new Error(`${what}: before ${String(before[what])}, now ${String(now[what])}`);
    }
    this.known = now;
  }

  resetKnownTables(): void {
    this.made = 0;
    this.known = undefined;
  }
}
