/** Real servers load snapshots that were written while clients introduced ACLs (ZOOKEEPER-4846), with and without our repairs. */
import { cpSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { repairAclsAfterSync, repairAclsBeforeStart } from "../../core/zookeeper/server/contents/acl-loss";
import { getVersionDir } from "../../core/zookeeper/server/data/data-directory";
import type { Server } from "../../core/zookeeper/server/ensemble";
import { countWrongAcls, createFiller, Tenants } from "../tenants";
import { setUpSshFixture } from "./ssh-fixture";
import { Ensemble, type Member } from "./zookeeper-ensemble";
import type { ZooKeeperClient } from "../../core/zookeeper/protocol/client/client";

const scene = setUpSshFixture();
const TIMEOUT_MS = 400_000;
let ensemble: Ensemble;

afterEach(() => ensemble.remove());

async function withClient<Result>({ server }: Member, work: (client: ZooKeeperClient) => Promise<Result>) {
  const client = await server.connect();
  return work(client).finally(() => client.close());
}

function countSnapshots({ dataLogDir }: Member): number {
  return readdirSync(getVersionDir(dataLogDir)).filter((name) => name.startsWith("snapshot.")).length;
}

/** The damage is a race within ZooKeeper, which a restart under this load loses most of the time. */
async function provokeDamage(member: Member, tenants: Tenants, restart: () => Promise<void>): Promise<void> {
  for (let restarts = 0; restarts < 8; restarts++) {
    await restart();
    if ((await withClient(member, (client) => countWrongAcls(client, tenants))) > 0) return;
  }
  throw new Error("no restart has damaged an ACL, so there is nothing to repair");
}

test.each(["CHECKED", "gz", "snappy"])(
  "a server of 3.7.1 keeps its ACLs only if its snapshot (%s) is repaired before it starts",
  async (method) => {
    const compression = method === "CHECKED" ? [] : [`-Dzookeeper.snapshot.compression.method=${method}`];
    const jvm = ["-Dzookeeper.snapCount=1000", ...compression];
    ensemble = await (await Ensemble.create({ version: "3.7.1", host: scene.zk1, voters: 1, jvm })).start();
    const [member] = ensemble.servers as [Member];
    const tenants = new Tenants();
    const saved = `${member.folder}/saved`;
    await withClient(member, createFiller);
    await provokeDamage(member, tenants, async () => {
      // The server writes one snapshot at a time, so the first new one is complete once the second begins.
      const wanted = countSnapshots(member) + 2;
      await withClient(member, (client) => tenants.addWhile(client, () => countSnapshots(member) < wanted));
      await ensemble.stopServer(member);
      cpSync(member.dataLogDir, saved, { recursive: true });
      await ensemble.start();
    });

    await ensemble.stopServer(member);
    rmSync(member.dataLogDir, { recursive: true });
    cpSync(saved, member.dataLogDir, { recursive: true });
    const reporter = { log: jest.fn(), warn: jest.fn() };
    await repairAclsBeforeStart(member.server, reporter);
    await repairAclsBeforeStart(member.server, reporter);
    expect(reporter.log.mock.calls).toEqual([[expect.stringContaining("repaired the ACLs of")]]);
    await ensemble.start();
    expect(await withClient(member, (client) => countWrongAcls(client, tenants))).toBe(0);
    // A server that was killed while it wrote a snapshot skips that one, with and without the repair.
    const [unrepaired, repaired] = readFileSync(`${member.folder}/log`, "utf8")
      .split("Starting server")
      .slice(-2)
      .map((log) => log.match(/problem reading snap file \S+/g));
    expect(repaired).toEqual(unrepaired);
  },
  TIMEOUT_MS,
);

test(
  "a follower of 3.7.1 that has received a damaged copy from its leader is repaired",
  async () => {
    const jvm = ["-Dzookeeper.snapCount=600"];
    ensemble = await (await Ensemble.create({ version: "3.7.1", host: scene.zk1, jvm })).start();
    const leader = await ensemble.leader();
    const follower = ensemble.servers.find((member) => member !== leader)!;
    await withClient(leader, createFiller);
    const tenants = new Tenants();
    await provokeDamage(follower, tenants, async () => {
      await ensemble.stopServer(follower);
      // A follower that has missed more than 500 transactions, and the beginning of a log, gets a copy.
      const behind = tenants.count + 700;
      await withClient(leader, async (client) => {
        await tenants.addWhile(client, () => tenants.count < behind);
        let hasJoined = false;
        await Promise.all([
          ensemble.start().finally(() => (hasJoined = true)),
          tenants.addWhile(client, () => !hasJoined),
        ]);
      });
    });

    const reporter = { log: jest.fn(), warn: jest.fn() };
    await repairAclsAfterSync(toServerOfWholeEnsemble(follower), reporter);
    for (const member of ensemble.servers)
      expect(await withClient(member, (client) => countWrongAcls(client, tenants))).toBe(0);

    reporter.log.mockClear();
    for (const member of ensemble.servers)
      await repairAclsAfterSync(toServerOfWholeEnsemble(member), reporter);
    expect(reporter.log).not.toHaveBeenCalled();
  },
  TIMEOUT_MS,
);

/** The servers share a host, so each is an ensemble of its own to the product. This fake shows one of them its peers. */
function toServerOfWholeEnsemble(member: Member): Server {
  const { name, host, ensemble: own } = member.server;
  const servers = ensemble.servers.map(({ server }) => server);
  const whole = { dataDir: own.dataDir, dataLogDir: own.dataLogDir, quorum: 2, servers };
  const server = {
    name,
    host,
    ensemble: whole,
    status: () => member.server.status(),
    stop: () => ensemble.stopServer(member),
    start: async () => void (await ensemble.start()),
  };
  return server as unknown as Server;
}
