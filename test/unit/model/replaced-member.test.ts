/** Former members. 0.5.0 could replace one before the migration was finalized: such a migration must follow, and still roll back. */
import { runPulumiUp, type Command } from "./operator";
import { prepareCluster, SCENARIOS } from "./scenarios";
import { formatEnsembleConnectString } from "../../../core/zookeeper/config/args";
import { writeAsConsumer } from "./clients";
import { getClientAddresses, getMembers, LAYOUTS, readJournal, SERVER_CONFIG, type Cluster } from "./cluster";
import { Disk } from "./disk";
import { parseSequence } from "./explorer/sequence";
import { createSimulator } from "./explorer/simulation";
import { createPowerOffFault, endAllFaults } from "./faults";
import { listViolationsAfterSuccess, settleCluster } from "./invariants";
import { startServer } from "./zookeeper";

const SCENARIO = SCENARIOS.find(
  ({ forwards, hasConsumer, to }) => forwards && hasConsumer && to === "source",
)!;
const MIGRATION = SCENARIOS.find(({ title }) => title === "migration (live)")!;
const [OLD_ADDRESS, NEW_ADDRESS] = ["10.0.0.23", "10.0.0.24"];

/** Does to the cluster what the ensemble's own update did in 0.5.0. */
function replaceMember(cluster: Cluster, name: string): Cluster {
  const dead = cluster.servers.find(({ address }) => address === OLD_ADDRESS)!;
  const config = String(dead.disk.read(SERVER_CONFIG)).replace(`3=${OLD_ADDRESS}`, `4=${NEW_ADDRESS}`);
  const heir = { name, address: NEW_ADDRESS, side: dead.side, disk: new Disk() };
  heir.disk.write(`${LAYOUTS.target.dataDir}/myid`, "4");
  heir.disk.makeDirectory(`${LAYOUTS.target.dataLogDir}/version-2`);
  const replaced = {
    ...cluster,
    servers: cluster.servers.map((server) => (server === dead ? heir : server)),
  };
  for (const server of getMembers(replaced, "target")) {
    server.disk.write(SERVER_CONFIG, config);
    server.launch &&= { ...server.launch, voterIds: [1, 2, 4] };
  }
  settleCluster(replaced);
  startServer(heir);
  settleCluster(replaced);
  return replaced;
}

function declareReplacement(name: string): Command["configure"] {
  return ({ target, ...args }) => {
    const { "zk-new3": _dead, ...others } = target.hosts;
    const origin = { version: target.version, connectString: formatEnsembleConnectString(target) };
    const hosts = { ...others, [name]: { connection: { host: NEW_ADDRESS } } };
    return { ...args, target: { ...target, origin, hosts, installedIds: { [name]: 4 } } };
  };
}

/** Migrates while zk-new3 loses power at the commit, so that its remaining steps are deferred. */
async function migrateWithoutThirdMember(): Promise<Cluster> {
  const cluster = await prepareCluster(MIGRATION);
  const atCrashPoint = () => {
    if (readJournal(cluster.servers[0]!).includes('"event":"intent","step":"commit"'))
      createPowerOffFault("zk-new3").begin(cluster, "target");
  };
  expect(await runPulumiUp(cluster, { ...MIGRATION, active: "target", atCrashPoint })).toBeUndefined();
  expect(getMembers(cluster, "target")[2]!.outage).toBe("powered off");
  return cluster;
}

test.each(["zk-new3", "zk-new4"])(
  "the forwarding and the consumer follow the new host %s, and a rollback works",
  async (name) => {
    const cluster = replaceMember(await prepareCluster(SCENARIO), name);
    const configure = declareReplacement(name);
    const { identity } = getMembers(cluster, "target")[2]!.process!;

    expect(await runPulumiUp(cluster, { ...SCENARIO, active: "target", configure })).toBeUndefined();
    expect(getMembers(cluster, "target")[2]!.process?.identity).toBe(identity);
    const destinations = getMembers(cluster, "source").map(({ forwarding }) => forwarding?.to?.address);
    expect(destinations).toEqual(["10.0.0.21", "10.0.0.22", NEW_ADDRESS]);
    expect(cluster.consumer.process?.servers).toEqual(getClientAddresses(cluster, "target"));

    writeAsConsumer(cluster);
    expect(await runPulumiUp(cluster, { ...SCENARIO, active: "source", configure })).toBeUndefined();
    expect(listViolationsAfterSuccess(cluster, { ...SCENARIO, active: "source" })).toEqual([]);
  },
);

test.each(["zk-new3", "zk-new4"])(
  "the deferred steps of a member that %s replaces are dropped",
  async (name) => {
    const cluster = replaceMember(await migrateWithoutThirdMember(), name);
    const configure = declareReplacement(name);
    for (const active of ["target", "source"] as const)
      expect(await runPulumiUp(cluster, { ...MIGRATION, active, configure })).toBeUndefined();
  },
);

test("renamed hosts get their deferred steps, and a rollback works", async () => {
  const cluster = await migrateWithoutThirdMember();
  endAllFaults(cluster);
  const rename = (name: string) => name.replace("zk-new", "zk");
  for (const server of cluster.servers) Object.assign(server, { name: rename(server.name) });
  cluster.leaders.target = rename(cluster.leaders.target!);
  const configure: Command["configure"] = ({ target, ...args }) => {
    const hosts = Object.entries(target.hosts).map(([name, host]) => [rename(name), host] as const);
    return { ...args, target: { ...target, hosts: Object.fromEntries(hosts) } };
  };
  expect(await runPulumiUp(cluster, { ...MIGRATION, active: "target", configure })).toBeUndefined();
  expect(getMembers(cluster, "target")[2]!.process?.epoch).toBeDefined();
  expect(await runPulumiUp(cluster, { ...MIGRATION, active: "source", configure })).toBeUndefined();
});

test("a member that returns during its interrupted replacement is reported, and the change can be finished", async () => {
  const replace = "up replace=zk-new3:zk-new4 @ intent start zk-new4a#1 @ kill";
  const { failures, visits } = await createSimulator()(
    parseSequence(
      `default; up active=target; up finalized=true; power-off zk-new3; ${replace}; reboot zk-new3; up`,
    ),
  );
  expect(failures).toEqual([]);
  expect(visits.slice(3).map(({ end }) => end)).toEqual(["killed", "succeeded", "succeeded"]);
});

test.each([
  [
    "prevents a rollback",
    "up active=target; reboot zk-new3; up active=source; disable zk-new3; up active=source",
    ["refused", "succeeded", "succeeded"],
  ],
  [
    "prevents a migration",
    "reboot zk-new3; up active=target; disable zk-new3; up active=target",
    ["refused", "succeeded", "succeeded"],
  ],
  [
    "cannot follow a closed target",
    "standby; reboot zk-new4; reboot zk-new3; up active=target",
    ["succeeded", "refused"],
  ],
])("a former member that runs %s", async (_, commands, ends) => {
  const { failures, visits } = await createSimulator()(
    parseSequence(
      `default; up active=target; power-off zk-new3; up active=source; destroy; up replace=zk-new3:zk-new4; ${commands}`,
    ),
  );
  expect(failures).toEqual([]);
  expect(visits.slice(-ends.length).map(({ end }) => end)).toEqual(ends);
});
