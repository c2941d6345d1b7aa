/**
 * Checks the names in a server's `server.N` lines, which ZooKeeper resolves by itself. If one leads to the other ensemble, the
 * server votes in that ensemble's election, under the id of one of its members.
 */
import { defineProblem, type Problem } from "../../engine/errors";
import { advise, OR, pinNames, restoreNames, SAME_COMMAND } from "../../engine/remedy";
import { findInHostsFile, isLoopback, lookUpNames, selectPreferredAddress } from "../../host/addresses";
import { checkUnlessDown } from "../../host/reachable";
import type { Ensemble, Server } from "./ensemble";

/** Reports the servers that could not be started. Skips unreachable hosts, whose servers are checked when they start. */
export async function checkPeerNames({ servers }: Ensemble): Promise<Problem[]> {
  const check = async (server: Server) => [(await findPeerNameProblem(server)) ?? []].flat();
  const problems = servers.map((server) => checkUnlessDown(server.host, "its peers' names", check(server)));
  return (await Promise.all(problems)).flat();
}

/**
 * Reports names that lead outside the ensemble. Names without an address count only if the rest cannot be a quorum, because
 * the record of a dead member may have been deleted. Does not contact a host for which no name is recorded.
 */
export async function findPeerNameProblem(server: Server): Promise<Problem | undefined> {
  const { host, ensemble } = server;
  const recorded = host.recordedAddresses ?? {};
  const addresses = [...ensemble.servers, ...ensemble.lost].map(({ address }) => address);
  const names = (ensemble.peerNames ?? addresses).filter((name) => recorded[name]);
  if (names.length === 0) return undefined;
  // A container does not read its host's /etc/hosts, so a line that was added there only hides what the server would find.
  const listed = ensemble.inContainers ? await findInHostsFile(host, names) : [];
  const hidden = listed.filter((name) => !host.recordedHostsFile?.includes(name));
  if (hidden.length > 0) return peerNameHiddenProblem(server, hidden);
  const current = await lookUpNames(host, names);
  const inside = [...names, ...addresses].flatMap((name) => recorded[name] ?? name);
  const isOutside = (address: string) => !isLoopback(address) && !inside.includes(address);
  const deleted = names.filter((name) => !current[name]);
  const lacksQuorum =
    deleted.length > ensemble.voters.servers.length + ensemble.lost.length - ensemble.quorum;
  const moved = names.filter((name) => current[name]?.some(isOutside) ?? lacksQuorum);
  if (moved.length === 0) return undefined;
  return peerNameMovedProblem(
    server,
    moved.map((name) => ({ name, recorded: recorded[name] ?? [], current: current[name] ?? [] })),
  );
}

interface MovedName {
  readonly name: string;
  readonly recorded: readonly string[];
  readonly current: readonly string[];
}

const peerNameMovedProblem = defineProblem(
  "peer-name-moved",
  ({ name: host, ensemble: { side, inContainers } }: Server, moved: readonly MovedName[]) => {
    const findings = moved.map(({ name, current }) => `${name} to ${current.join(" and ") || "no address"}`);
    const lines = moved.map(({ name, recorded }) => `"${selectPreferredAddress(recorded)} ${name}"`);
    const advice = inContainers
      ? advise`${restoreNames("Change the DNS records back")}, and run ${SAME_COMMAND} again.
          The server's container does not read the host's /etc/hosts.`
      : advise`Add ${pinNames(host, `the lines ${lines.join(", ")} to /etc/hosts`)} there, and run ${SAME_COMMAND} again.
          ${OR}Or ${restoreNames("change the DNS records back")}.`;
    return {
      where: host,
      message:
        `names in the server.N lines now lead outside the ${side}: ${findings.join(", ")}. ` +
        "A server that is started there would not find its peers, and might vote in another ensemble's election.",
      ...advice,
    };
  },
);

const peerNameHiddenProblem = defineProblem(
  "peer-name-hidden",
  ({ name }: Server, names: readonly string[]) => ({
    where: `${name}:/etc/hosts`,
    message:
      `names in the server.N lines were added to this file after the first move: ${names.join(", ")}. ` +
      "The server's container does not read it, so where they lead there cannot be checked.",
    fix: "Remove them from the file. If their DNS records were changed, change them back. Then run the same command again.",
  }),
);
