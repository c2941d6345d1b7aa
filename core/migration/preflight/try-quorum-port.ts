/**
 * Tests the connections that a rollback needs: between the servers, and the relay's to the quorum port. sshd may allow
 * forwarding only to some ports.
 */
import { HostUnreachable, Refusal, type Problem } from "../../engine/errors";
import { probePort } from "../../zookeeper/protocol/try-port";
import { findReachable } from "../../host/reachable";
import type { Ensemble } from "../../zookeeper/server/ensemble";
import { parseMembers } from "../../zookeeper/config/members";
import { getConfigEntries, type EnsembleFacts } from "../../zookeeper/observation/observe";
import { findQuorumAddress } from "../../zookeeper/relay/served-tree";

/** Connects to the leader's quorum port, logs in and disconnects. The leader logs this as a follower that has left. */
export async function tryQuorumPort(
  ensemble: Ensemble,
  { servers, leader }: EnsembleFacts,
): Promise<Problem[]> {
  const facts = servers.find(({ server }) => server.name === leader?.name);
  const hasLine = parseMembers(getConfigEntries(facts?.seen)).some(({ id }) => id === facts?.seen?.myid);
  // Other checks report an ensemble without a leader, and a leader without its own `server.N` line.
  const quorum = facts && hasLine && findQuorumAddress(facts, facts.seen?.myid);
  if (!leader || !quorum) return [];
  try {
    (await ensemble.server(leader.name).joinQuorum(quorum)).destroy();
    return [];
  } catch (error) {
    if (error instanceof Refusal) return [...error.problems];
    if (!(error instanceof HostUnreachable)) throw error;
    return [
      {
        // @remedy Let the host connect to its own quorum port through sshd, or use strategy snapshot.
        code: "live-quorum-port-closed",
        where: leader.name,
        found: `no connection to the leader's port ${quorum.port}: ${error.reason}`,
        expected: "for strategy live, that its own host can connect there, through sshd",
        fix: `${error.fix} Or use strategy snapshot.`,
      },
    ];
  }
}

/**
 * Lists the pairs of voters between which packets are dropped, as `zk1 to zk2`. The host of a stopped server refuses the
 * connection, which shows that it can be reached.
 */
export async function listBrokenLinks({ voters, electionPorts = [] }: Ensemble): Promise<string[]> {
  const [port] = electionPorts;
  // The journal does not record which server has which port.
  if (port === undefined || electionPorts.length > 1) return [];
  const reachable = await findReachable(voters.servers.map(({ host }) => host));
  const servers = voters.servers.filter(({ name }) => reachable.has(name));
  const links = servers.flatMap(({ host }, index) =>
    servers
      .slice(0, index)
      .map(async ({ name, address }) =>
        (await probePort({ host, port, address })).kind === "unanswered" ? [`${host.name} to ${name}`] : [],
      ),
  );
  return (await Promise.all(links)).flat();
}
