/** Tries whether we reach the port at which the relay joins the leader in a rollback. sshd may forward only to some ports. */
import { HostUnreachable, Refusal, type Problem } from "../../engine/errors";
import type { Ensemble } from "../../zookeeper/server/ensemble";
import { membersIn } from "../../zookeeper/config/members";
import { entriesOf, type EnsembleFacts } from "../../zookeeper/observation/observe";
import { quorumAddressOf } from "../../zookeeper/relay/served-tree";

/** Nothing is sent but a login. The leader logs the connection as that of a follower which has left. */
export async function tryQuorumPort(
  ensemble: Ensemble,
  { servers, leader }: EnsembleFacts,
): Promise<Problem[]> {
  const facts = servers.find(({ server }) => server.name === leader?.name);
  const hasLine = membersIn(entriesOf(facts?.seen)).some(({ id }) => id === facts?.seen?.myid);
  // An ensemble without a leader, and a leader without a line of its own, have problems of their own.
  const quorum = facts && hasLine && quorumAddressOf(facts, facts.seen?.myid);
  if (!leader || !quorum) return [];
  try {
    (await ensemble.server(leader.name).joinQuorum(quorum)).destroy();
    return [];
  } catch (error) {
    if (error instanceof Refusal) return [...error.problems];
    if (!(error instanceof HostUnreachable)) throw error;
    return [
      {
        code: "live-quorum-port-closed",
        where: leader.name,
        found: `no connection to the leader's port ${quorum.port}: ${error.reason}`,
        expected: "for strategy live, that its own host can connect there, through sshd",
        fix: `${error.fix} Or use strategy snapshot.`,
      },
    ];
  }
}
