/** A dead member of the target is replaced before the migration is finalized. The migration must follow, and still roll back. */
import { runPulumiUp, type Command } from "./operator";
import { prepareCluster, SCENARIOS } from "./scenarios";
import { formatEnsembleConnectString } from "../../../core/zookeeper/config/args";
import { writeAsConsumer } from "./clients";
import { getClientAddresses, getMembers, LAYOUTS, SERVER_CONFIG, type Cluster } from "./cluster";
import { Disk } from "./disk";
import { listViolationsAfterSuccess, settleCluster } from "./invariants";
import { startServer } from "./zookeeper";

const SCENARIO = SCENARIOS.find(
  ({ forwards, hasConsumer, to }) => forwards && hasConsumer && to === "source",
)!;
const [OLD_ADDRESS, NEW_ADDRESS] = ["10.0.0.23", "10.0.0.24"];

/** Does to the cluster what the ensemble's own update does, which ensemble-changes.test.ts covers. */
function replaceMember(cluster: Cluster, name: string): Cluster {
  const dead = cluster.servers.find(({ address }) => address === OLD_ADDRESS)!;
  const config = String(dead.disk.read(SERVER_CONFIG)).replace(OLD_ADDRESS, NEW_ADDRESS);
  const heir = { name, address: NEW_ADDRESS, side: dead.side, disk: new Disk() };
  heir.disk.write(`${LAYOUTS.target.dataDir}/myid`, "3");
  heir.disk.makeDirectory(`${LAYOUTS.target.dataLogDir}/version-2`);
  const replaced = {
    ...cluster,
    servers: cluster.servers.map((server) => (server === dead ? heir : server)),
  };
  for (const { disk } of getMembers(replaced, "target")) disk.write(SERVER_CONFIG, config);
  settleCluster(replaced);
  startServer(heir);
  settleCluster(replaced);
  return replaced;
}

test.each(["zk-new3", "zk-new4"])(
  "the forwarding and the consumer follow the new host %s, and a rollback works",
  async (name) => {
    const cluster = replaceMember(await prepareCluster(SCENARIO), name);
    const configure: Command["configure"] = ({ target, ...args }) => {
      const { "zk-new3": _dead, ...others } = target.hosts;
      const origin = { version: target.version, connectString: formatEnsembleConnectString(target) };
      return {
        ...args,
        target: { ...target, origin, hosts: { ...others, [name]: { connection: { host: NEW_ADDRESS } } } },
      };
    };

    expect(await runPulumiUp(cluster, { ...SCENARIO, active: "target", configure })).toBeUndefined();
    const destinations = getMembers(cluster, "source").map(({ forwarding }) => forwarding?.to?.address);
    expect(destinations).toEqual(["10.0.0.21", "10.0.0.22", NEW_ADDRESS]);
    expect(cluster.consumer.process?.servers).toEqual(getClientAddresses(cluster, "target"));

    writeAsConsumer(cluster);
    expect(await runPulumiUp(cluster, { ...SCENARIO, active: "source", configure })).toBeUndefined();
    expect(listViolationsAfterSuccess(cluster, { ...SCENARIO, active: "source" })).toEqual([]);
  },
);
