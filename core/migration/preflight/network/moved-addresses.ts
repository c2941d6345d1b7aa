/**
 * Reports *taken* addresses. A server's IP address is taken if it now arrives at another server's host, as when an
 * operator has given an old host's address to a new machine. The `owner` is the host that the address belongs to, and
 * the `holder` is the host that has taken it. A move is refused until the address is back, because the move would reach
 * the holder when it means the owner.
 *
 * The source's zoo.cfg may have further addresses in its `server.N` lines, with which no host is declared. These
 * `peerNames` belong to the source too, but have no `owner`.
 */
import type { Problem } from "../../../engine/errors";
import { advise, restoreAddresses } from "../../../engine/remedy";
import type { Hosts } from "../../../host/contract";
import {
  addressMovedProblem,
  findTakenAddresses,
  type AddressedServer,
  type TakenAddress,
} from "../../../host/taken-addresses";
import { listClientPorts } from "../../../zookeeper/config/client-ports";
import { toFinding, type Finding } from "../../../zookeeper/observation/verify-serving";
import type { Server } from "../../../zookeeper/server/ensemble";
import type { MigrationArgs } from "../../inputs/args";
import type { MigrationContext } from "../../state/context";
import { findServingSide } from "../../state/history";

/**
 * Lists the taken addresses of both ensembles, as *discovery* found them when it completed the arguments from the
 * hosts. Discovery looks for them only after the first move, and stores them under `target`, like all its values that
 * concern the whole migration.
 */
export function listTakenAddresses({ target }: MigrationArgs): readonly TakenAddress[] {
  return target.addressRecord?.taken ?? [];
}

/**
 * Runs before a move. Refuses all taken addresses that discovery has found or, if it has found none, searches again.
 */
export async function checkNoAddressTaken({ runtime, args }: MigrationContext): Promise<Problem[]> {
  const discovered = listTakenAddresses(args);
  if (discovered.length > 0) return discovered.map(addressMovedProblem);

  // Discovery ran before the lock was taken, so its result may be outdated. A strict search is refused if a host is up
  // but cannot list its addresses.
  const source = runtime.ensemble("source");
  const servers = [...source.servers, ...runtime.ensemble("target").servers].map(toAddressedServer);
  const taken = await findTakenAddresses(servers, source.peerNames, { isStrict: true });
  // This search also runs before the first move. If an address then leads to another host of the same ensemble, a
  // mistake in the arguments is more likely, which `checkAddresses` explains.
  return taken.filter((address) => hasCrossedEnsembles(address, args.source.hosts)).map(addressMovedProblem);
}

function toAddressedServer({ host, ensemble: { side, clientPort, inContainers } }: Server): AddressedServer {
  return { host, side, clientPort, inContainers };
}

function hasCrossedEnsembles(address: TakenAddress, sourceHosts: Hosts): boolean {
  const isOwnedBySource = address.owner === undefined || isOwnerAmong(sourceHosts, address);
  const isHeldBySource = isHolderAmong(sourceHosts, address);
  return isOwnedBySource !== isHeldBySource;
}

/**
 * Refuses the old addresses that new hosts have taken if the target lacks one of the source's client ports, whose
 * clients would reach nothing.
 */
export function checkTakenPortsServed({ runtime, args }: MigrationContext): Problem[] {
  const targetPorts = listClientPorts(runtime.ensemble("target"));
  const missingPorts = listClientPorts(runtime.ensemble("source")).filter(
    (port) => !targetPorts.includes(port),
  );
  if (missingPorts.length === 0) return [];
  const isTakenByTarget = (taken: TakenAddress) =>
    isOwnerAmong(args.source.hosts, taken) && isHolderAmong(args.target.hosts, taken);
  return listTakenAddresses(args)
    .filter(isTakenByTarget)
    .map(({ address, holder }) => ({
      code: "moved-address-not-served",
      where: holder,
      message: `this host has taken over ${address}, but does not serve its clients' port ${missingPorts.join(" and ")}.`,
      ...advise`${restoreAddresses("Move the address back")}, and give the clients the new addresses and ports.`,
    }));
}

/**
 * Returns the findings for the verification. An address is critical if its clients reach no server, as when it has left
 * the serving side.
 */
export function describeTakenAddresses(context: MigrationContext): Finding[] {
  const { args, history } = context;
  if (history.finalized) return [];
  const servingHosts = args[findServingSide(history)].hosts;
  const findings = listTakenAddresses(args).map((taken) => {
    const hasLeft = isOwnerAmong(servingHosts, taken) && !isHolderAmong(servingHosts, taken);
    return toFinding(hasLeft ? "critical" : "warning", addressMovedProblem(taken));
  });
  return [...checkTakenPortsServed(context).map((problem) => toFinding("critical", problem)), ...findings];
}

function isOwnerAmong(hosts: Hosts, { owner }: TakenAddress): boolean {
  return owner !== undefined && Object.hasOwn(hosts, owner);
}

function isHolderAmong(hosts: Hosts, { holder }: TakenAddress): boolean {
  return Object.hasOwn(hosts, holder);
}
