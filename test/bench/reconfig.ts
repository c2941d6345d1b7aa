/**
 * `npm run bench -- reconfig`: the write pause when ZooKeeper replaces its own members, under the client of `live.ts`.
 *
 * The three new servers are in sync, as followers without a vote. One `reconfig` makes them voters, and a second one
 * removes the three old servers, whose leader then hands over. The next round moves back in the same way.
 *
 * It also counts the disconnections of one client on each old server, until those servers are stopped, and then does the
 * same for a migration and a rollback with the default options.
 */
import { Command } from "commander";
import { MigrationError } from "../../core/engine/errors";
import { createDirectDialler } from "../../core/host/direct";
import { ensureEnsemble } from "../../core/operations/ensemble/ensure";
import { moveData } from "../../core/operations/migration/move";
import { connectZooKeeper } from "../../core/zookeeper/protocol/client/connect";
import type { Arguments } from "../lab/arguments";
import { bootLab, type Lab } from "../lab/lab";
import { ZK_CLIENT_PORT, ZK_ELECTION_PORT, ZK_PEER_PORT, type HostSpec } from "../lab/layout";
import { queryServerMode, waitForLabQuorum } from "../lab/old-zookeeper";
import { pollUntil } from "../lab/wait";
import { parseMigration } from "../unit/inputs";
import { startClient } from "./clients";
import { withLiveLab } from "./live-lab";
import { measureWritePauseDuring } from "./live";
import { parseCount } from "./live-stack";
import { median } from "./measurements";

interface Options {
  readonly znodes: number;
  readonly rounds: number;
}

const VOTERS = 3;

export function createReconfigCommand(): Command {
  return new Command("reconfig")
    .description(
      "the write pause when ZooKeeper's reconfig replaces all members, and each client's disconnections",
    )
    .option("--znodes <count>", "znodes in the ensemble", parseCount, 300_000)
    .option("--rounds <count>", "moves, in alternating directions", parseCount, 3)
    .action(async (options: Options) => {
      await benchReconfig(options);
      await benchMoves(options);
    });
}

async function benchReconfig({ znodes, rounds }: Options): Promise<void> {
  const lab = await bootLab({
    scenario: "zookeeper",
    hostCounts: { "old-zookeeper": 2 * VOTERS, "new-zookeeper": 0 },
    sourceVoters: 2 * VOTERS,
    sourceVersion: "3.7.1",
    sourceSettings: ["snapCount=100000", "reconfigEnabled=true", "skipACL=yes"],
    znodes,
    startsFromSnapshot: true,
    replace: true,
  });
  try {
    const servers = lab.oldEnsemble;
    let [from, to] = [servers.slice(0, VOTERS), servers.slice(VOTERS)];
    await setVoters(lab, from);
    const pauses: number[] = [];
    for (; pauses.length < rounds; [from, to] = [to, from])
      pauses.push(await measureWritePauseDuring([...from, ...to], () => replaceMembers(lab, to)));
    console.log(`reconfig of ${znodes} znodes: ${pauses.join(", ")} ms; median ${median(pauses)} ms`);
    await printDisconnections("reconfig", { from, to }, async () => {
      await replaceMembers(lab, to);
      // A removed server goes on serving its clients, as a follower without a vote.
      const stop = [`${lab.inventory.source.home}/bin/zkServer.sh`, "stop"];
      await Promise.all(from.map(({ name }) => lab.host(name).exec(stop)));
    });
  } finally {
    await lab.down();
  }
}

function benchMoves({ znodes }: Options): Promise<void> {
  const caller = { log: () => undefined };
  const measure = async (lab: Lab, written: Arguments) => {
    const args = parseMigration({ ...written, rehearseRollback: true });
    const from = lab.oldEnsemble;
    const client = await connectZooKeeper({
      host: createDirectDialler(lab.host("zk-old1").spec.address),
      port: ZK_CLIENT_PORT,
    });
    // Every Curator recipe creates containers.
    await client.create("/container", null, { mode: "container" }).finally(() => client.close());
    await ensureEnsemble(args.target, caller);
    // The old addresses are forwarded, so these clients need no others.
    for (const side of ["target", "source"] as const)
      await printDisconnections(`move to the ${side}`, { from, to: from }, () =>
        moveData(args, side, caller),
      );
  };
  return withLiveLab(znodes, measure, { sourceVersion: "3.7.1" });
}

/** Each client begins on one server of `from`, and also knows all servers of `to`. */
async function printDisconnections(
  title: string,
  { from, to }: Record<"from" | "to", readonly HostSpec[]>,
  action: () => Promise<unknown>,
): Promise<void> {
  const end = await startClient("crowd", { sessions: from.map((server) => [server, ...to]) });
  await action().finally(async () =>
    console.log(`${title}: disconnections of each client: ${(await end()).disconnections?.join(", ")}`),
  );
}

async function replaceMembers(lab: Lab, members: readonly HostSpec[]): Promise<void> {
  await setVoters(lab, lab.oldEnsemble);
  await setVoters(lab, members);
}

async function setVoters(lab: Lab, voters: readonly HostSpec[]): Promise<void> {
  const ports = `${ZK_PEER_PORT}:${ZK_ELECTION_PORT}:participant;${ZK_CLIENT_PORT}`;
  const members = voters.map(
    (host) => `server.${lab.oldEnsemble.indexOf(host) + 1}=${host.address}:${ports}`,
  );
  const client = [`${lab.inventory.source.home}/bin/zkCli.sh`, "reconfig", "-members", members.join(",")];
  // The start of the client's JVM must not take the processors from the servers.
  const { stdout, stderr } = await lab.host("zk-old1").exec(["nice", "-n", "19", ...client]);
  // The client's connection may end with the change.
  if (!/Committed new configuration|ConnectionLoss/.test(stdout + stderr))
    throw new MigrationError("bench-reconfig-failed", `zkCli.sh has printed:\n${stdout}${stderr}`);
  await pollUntil("one of these servers leads", async () => {
    const modes = await Promise.all(voters.map(queryServerMode));
    const isLed = modes.includes("leader") && modes.every((mode) => /^(leader|follower)$/.test(mode));
    return isLed ? undefined : modes.join(", ");
  });
  await waitForLabQuorum(lab.oldEnsemble);
}
