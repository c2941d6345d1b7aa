/**
 * Keeps the former members of an ensemble away from a closed server (`closed.ts`).
 *
 * A host that has left a managed ensemble may still run a server, whose client port nobody has closed. If that server could
 * follow the leader, it would pass its clients' writes on. So a closed server rejects such hosts on its quorum port.
 */
import { isIP } from "node:net";
import { Refusal } from "../../engine/errors";
import { isLoopback, resolveNames } from "../../host/addresses";
import type { Host } from "../../host/contract";
import { removeRulesScript, toRemoveRulesParams } from "../../host/firewall";
import type { Ruleset } from "../../host/firewall/ruleset";
import { renderCommand } from "../../host/script";
import { damagedRecordProblem } from "../../journal/stored-record";
import type { Server } from "./ensemble";
import { mayUseId, readIdRecords, type IdRecord } from "./id-records";
import { requireRulesApplied } from "./port-rule";

/** Returns undefined if there is no former member to reject. */
export async function buildFormerMemberRules(server: Server): Promise<Ruleset | undefined> {
  const { host, ensemble } = server;
  if (!ensemble.managed) return undefined;
  const { id, peerPort } = ensemble.managed;
  const idRecords = await readOwnOrPeersRecords(server, id);
  const formerMembers = idRecords.filter(mayUseId).map(({ address }) => address);
  if (formerMembers.length === 0) return undefined;

  const currentMembers = ensemble.servers.map(({ address }) => address);
  const resolved = await resolveNames(host, [...formerMembers, ...currentMembers]);
  const toIps = (names: readonly string[]) =>
    names.flatMap((name) => resolved.get(name) ?? []).filter((address) => isIP(address) !== 0);
  const currentIps = toIps(currentMembers);
  const formerIps = [...new Set(toIps(formerMembers))];
  const rejectedIps = formerIps.filter((ip) => !isLoopback(ip) && !currentIps.includes(ip));
  return rejectedIps.length > 0 ? toFormerMemberRuleset(peerPort, rejectedIps) : undefined;
}

/** The peers are asked only if the host's own copy is damaged, so that a peer that is down costs no time. */
async function readOwnOrPeersRecords({ host, ensemble }: Server, ensembleId: string): Promise<IdRecord[]> {
  try {
    return await readIdRecords([host], ensembleId);
  } catch (error) {
    if (!(error instanceof Refusal && error.problems.some(damagedRecordProblem.matches))) throw error;
    return readIdRecords(
      ensemble.servers.map((peer) => peer.host),
      ensembleId,
    );
  }
}

export function toFormerMemberRuleset(port: number, addresses: readonly string[]): Ruleset {
  return {
    name: `pulumi_zookeeper_former_${port}`,
    rules: addresses.map((sourceAddress) => ({
      hook: "input",
      ports: [port],
      sourceAddress,
      verdict: "reject",
    })),
    survivesReload: true,
  };
}

/**
 * Applies the rules, after storing the command that removes them in `undoFile`. `unmark-closed.sh` runs that command, so that the
 * commit need not read the former members' addresses again.
 */
export async function rejectFormerMembers(
  host: Host,
  formerMemberRules: Ruleset,
  undoFile: string,
): Promise<void> {
  const removal = renderCommand(removeRulesScript, toRemoveRulesParams(formerMemberRules));
  await host.writeFile(undoFile, removal, { mode: "0600" });
  await requireRulesApplied(host, formerMemberRules);
}
