/** Examines the addresses at which the members of a quorum reach each other. */
import { askEach, listEvidence } from "../../../engine/ask";
import type { ComparedWarning } from "../../../engine/compared-warning";
import { defineProblem, type Problem } from "../../../engine/errors";
import { warnOfUnknown } from "../../../engine/unknown-answers";
import { findAddressesNear, isLoopback, readInterfaces, resolveNames } from "../../../host/addresses";
import { normalizeServerId, parseMembers } from "../../../zookeeper/config/members";
import { hasReleaseTrait } from "../../../zookeeper/config/releases";
import { getConfigEntries, type EnsembleFacts } from "../../../zookeeper/observation/observe";
import type { Server } from "../../../zookeeper/server/ensemble";
import type { MigrationFacts } from "../facts";

/** The names and addresses in the `server.N` lines of the running servers. */
export function listQuorumHosts({ servers }: EnsembleFacts): string[] {
  const members = servers.flatMap(({ seen }) => parseMembers(getConfigEntries(seen)));
  return [...new Set(members.flatMap(({ hosts }) => hosts))];
}

/**
 * Refuses old servers that announce a loopback address to their peers, and so could not rejoin after the restart in a
 * rehearsal or a rollback. A member with a higher id answers a vote by connecting to the address that the voter has
 * announced (`QuorumCnxManager.handleConnection`).
 *
 * Only servers with `quorumListenOnAllIPs` are checked. Any other would also listen on that loopback address, and could
 * never have joined the quorum.
 */
export async function checkAnnouncedAddresses({ source, sourceFacts }: MigrationFacts): Promise<Problem[]> {
  const { version, servers } = sourceFacts;
  if (version === undefined || !hasReleaseTrait(version, "announcesResolvedAddress")) return [];
  const problems = servers.map(async ({ server: { name }, seen }) => {
    const entries = getConfigEntries(seen);
    if (entries.get("quorumListenOnAllIPs")?.toLowerCase() !== "true") return [];
    const members = parseMembers(entries);
    const ownLine = members.find(({ id }) => id === normalizeServerId(seen?.myid ?? ""));
    if (!ownLine) return [];
    const hasHigherPeer = members.some(({ id }) => Number(id) > Number(ownLine.id));
    if (!hasHigherPeer) return [];
    const resolved = await resolveNames(source.server(name).host, ownLine.hosts);
    // `resolveNames` lists each name itself first, and only what it resolves to matters here.
    const loopback = ownLine.hosts.flatMap((host) => resolved.get(host)?.slice(1) ?? []).find(isLoopback);
    return loopback ? [announcesLoopbackProblem(name, loopback)] : [];
  });
  return (await Promise.all(problems)).flat();
}

const announcesLoopbackProblem = defineProblem(
  "member-announces-loopback",
  (where: string, address: string) => ({
    where,
    message:
      `this server's own name in zoo.cfg resolves to ${address} on its host. ` +
      "The other members cannot reach that address, so the server could not rejoin them after a restart.",
    fix: "Remove that name from the loopback line of its /etc/hosts. The server need not be restarted.",
  }),
);

/** Warns if the new quorum would leave the old quorum's network. `compare-networks.ts` refuses that if only the quorum uses it. */
export async function warnOfOtherNetwork({
  sourceFacts,
  target,
}: MigrationFacts): Promise<ComparedWarning[]> {
  const quorumHosts = listQuorumHosts(sourceFacts);
  const answers = await askEach(target.servers, (server) => findUnusedQuorumAddress(server, quorumHosts));
  const findings = listEvidence(answers).filter((finding) => finding !== undefined);
  if (findings.length === 0) return warnOfUnknown(answers, "its networks");
  return [
    `the new hosts have addresses in the old quorum's network, but ${findings.join(", ")}. ` +
      "To keep servers and clients on that network, set target.hosts.NAME.address before the installation",
  ];
}

/** @returns a clause if the new host has an address in the old quorum's network, but is declared with another */
export async function findUnusedQuorumAddress(
  { host, name, address }: Server,
  quorumHosts: readonly string[],
): Promise<string | undefined> {
  const [interfaces, resolved] = await Promise.all([
    readInterfaces(host),
    resolveNames(host, [address, ...quorumHosts]),
  ]);
  const quorumAddresses = quorumHosts.flatMap((quorumHost) => resolved.get(quorumHost) ?? []);
  const candidates = findAddressesNear(interfaces, quorumAddresses);
  const usesCandidate = candidates.some((candidate) => resolved.get(address)?.includes(candidate));
  if (!candidates[0] || usesCandidate) return undefined;
  return `${name} uses ${address} instead of ${candidates[0]}`;
}
