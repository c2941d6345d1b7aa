/**
 * Elections among fake servers that each have their own list of members, as during a rolling change. Votes count by
 * server id, and each server needs a majority of its own list (`FastLeaderElection`, `Leader.lead`). Pure.
 */
import type { ServerMachine } from "./cluster";

/** Whether the servers' ids are a majority of the list that `server` has. */
export function isMajorityFor(server: ServerMachine, servers: readonly ServerMachine[]): boolean {
  const { voterIds } = server.launch!;
  return (
    voterIds.filter((id) => servers.some(({ launch }) => launch!.id === id)).length > voterIds.length / 2
  );
}

/** A server joins a running ensemble only if it knows the leader, and a majority of its list is already there. */
export function canJoin(
  server: ServerMachine,
  leader: ServerMachine,
  serving: readonly ServerMachine[],
): boolean {
  return server.launch!.voterIds.includes(leader.launch!.id) && isMajorityFor(server, serving);
}

/**
 * Every server votes for the best server on its own list.
 * @param ranked the running servers, the best candidate first
 * @returns the servers that agree on a leader, or none
 */
export function findElectorate(ranked: readonly ServerMachine[]): ServerMachine[] {
  const getVote = ({ launch }: ServerMachine) =>
    ranked.find((other) => launch!.voterIds.includes(other.launch!.id));
  for (const candidate of ranked) {
    const voters = ranked.filter((server) => getVote(server) === candidate);
    const convinced = voters.filter((server) => isMajorityFor(server, voters));
    if (convinced.includes(candidate) && isMajorityFor(candidate, convinced)) return convinced;
  }
  return [];
}

/** Whether a network partition could give the running servers two leaders. A server follows only one that it lists. */
export function canSplit(running: readonly ServerMachine[]): boolean {
  return Array.from({ length: 2 ** running.length }).some((_, mask) =>
    [1, 0].every((bit) => {
      const part = running.filter((_server, index) => ((mask >> index) & 1) === bit);
      return part.some((leader) =>
        isMajorityFor(
          leader,
          part.filter(({ launch }) => launch!.voterIds.includes(leader.launch!.id)),
        ),
      );
    }),
  );
}
