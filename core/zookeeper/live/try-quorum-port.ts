/** Tries whether we reach the port at which the relay joins the leader in a rollback. sshd may forward only to some ports. */
import { HostUnreachable, type Problem } from "../../engine/errors";
import type { Ensemble } from "../ensemble";
import { membersIn } from "../members";
import { entriesOf, type EnsembleFacts } from "../observe";

/** Nothing is sent. The leader logs the connection as that of a follower which has left. */
export async function tryQuorumPort(
  ensemble: Ensemble,
  { servers, leader }: EnsembleFacts,
): Promise<Problem[]> {
  const seen = servers.find(({ server }) => server.name === leader?.name)?.seen;
  const { hosts: [address] = [], quorumPort: port } =
    membersIn(entriesOf(seen)).find(({ id }) => id === seen?.myid) ?? {};
  // An ensemble without a leader, and a leader without a line of its own, have problems of their own.
  if (!leader || address === undefined || port === undefined) return [];
  try {
    (await ensemble.server(leader.name).joinQuorum({ address, port })).destroy();
    return [];
  } catch (error) {
    if (!(error instanceof HostUnreachable)) throw error;
    return [
      {
        code: "live-quorum-port-closed",
        where: leader.name,
        found: `no connection to the leader's port ${port}: ${error.reason}`,
        expected: "for strategy live, that its own host can connect there, through sshd",
        fix: `${error.fix} Or use strategy snapshot.`,
      },
    ];
  }
}
