/**
 * Guards the rollbacks that accept a loss, which go ahead without pinning a majority. The consent covers the data of hosts
 * that are down. It does not cover servers that keep running behind a failed SSH connection, and would be a second writer.
 */
import { defineProblem, type Problem } from "../../../engine/errors";
import { advise, OR, repair, SAME_COMMAND } from "../../../engine/remedy";
import { listServerNames, type Ensemble } from "../../server/ensemble";
import { acceptsConnectionFromAny } from "../../server/stopped";

/** @param fenced the servers of `from` that the move stops or pins */
export async function checkNoUnfencedQuorum(
  { from, to }: { readonly from: Ensemble; readonly to: Ensemble },
  fenced: readonly string[],
): Promise<Problem[]> {
  const others = from.voters.servers.filter(({ name }) => !fenced.includes(name));
  if (others.length < from.quorum) return [];
  const probers = [...to.servers, ...from.selectServers(fenced).servers].map(({ host }) => host);
  const answers = await Promise.all(
    others.map(({ address }) => acceptsConnectionFromAny(probers, { address, port: from.clientPort })),
  );
  const running = listServerNames({ servers: others.filter((_, index) => answers[index]) });
  return running.length < from.quorum ? [] : [unfencedQuorumProblem(running)];
}

const unfencedQuorumProblem = defineProblem("unfenced-quorum-runs", (names: readonly string[]) => ({
  where: names.join(", "),
  found: "a quorum of servers that accept connections, on hosts where we cannot stop them",
  expected: "no quorum there, because both ensembles would accept writes",
  ...advise`Restore ${repair(names, "SSH access")} to these hosts, and run ${SAME_COMMAND} again. ${OR}Or switch them off first.`,
}));
