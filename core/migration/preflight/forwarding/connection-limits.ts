/**
 * Checks that forwarded clients fit within the destination's `maxClientCnxns`. ZooKeeper applies that limit to each client
 * address, and all clients that one host forwards arrive from that host's address. Pure.
 */
import type { ComparedWarning } from "../../../engine/compared-warning";
import type { Problem } from "../../../engine/errors";
import { findReachedLimits } from "../../../host/firewall/forwarding/limits";
import { DEFAULT_MAX_CLIENT_CONNECTIONS, readInteger } from "../../../zookeeper/config/setting-values";
import {
  formatSettingAdvice,
  getTargetSettings,
  locateSetting,
  type TargetArgs,
} from "../../../zookeeper/config/target";
import type { Client } from "../../../zookeeper/observation/clients";
import type { EnsemblePair } from "../../../zookeeper/server/ensemble";
import { getConnectionLimits } from "../../../zookeeper/server/forwarding-pairs";

/**
 * The advised limit, as a multiple of the current connections. The proxy gives one client address at most half of the
 * destination's limit, and the rest leaves room for connections that are opened later.
 */
const HEADROOM_FACTOR = 3;

/**
 * Returns a `maxClientCnxns` for the target that passes {@link checkConnectionLimit}, and causes no warning.
 * @param perAddress the limit that the proxy applies to each client address
 */
export function recommendConnectionLimit(clients: readonly Client[], perAddress: number): number {
  return Math.max(HEADROOM_FACTOR * clients.length, getSufficientLimit(perAddress));
}

/**
 * Returns the destination's `maxClientCnxns` at which one forwarded client address still gets `perAddress` connections,
 * or ZooKeeper's default if that is lower. It is twice as much, because the proxy gives one address at most half of the
 * limit.
 */
function getSufficientLimit(perAddress: number): number {
  return 2 * Math.min(perAddress, DEFAULT_MAX_CLIENT_CONNECTIONS);
}

/** Checks the target's limit before a migration. Assumes the worst case, in which all clients reconnect through one old host. */
export function checkConnectionLimit(clients: readonly Client[], target: TargetArgs): Problem[] {
  const limit = readInteger(getTargetSettings(target), "maxClientCnxns");
  if (fitsThroughOneProxy(clients, limit)) return [];
  return [
    {
      code: "forwarding-too-many-connections",
      where: locateSetting(target, "maxClientCnxns"),
      message:
        `the limit of ${limit} for each address leaves too little room for the source's connections. ` +
        "With forwardClientPort, they may all come through one old host.",
      fix: `To go on, ${formatSettingAdvice(target, "maxClientCnxns", HEADROOM_FACTOR * clients.length)}. A value of 0 means no limit.`,
    },
  ];
}

/**
 * Warns if a forwarded client would get fewer connections than it may have now. The advised value is never below the source's
 * limit, so `warnings.ts` shows this warning instead of the general one about a lowered `maxClientCnxns`.
 */
export function warnOfSharedConnectionLimit(move: EnsemblePair, target: TargetArgs): ComparedWarning[] {
  // The proxy applies the source's `maxClientCnxns` to each client address, and the target's to all of them together.
  const { perAddress: sourceLimit, total: targetLimit } = getConnectionLimits(move);
  const isUnlimited = targetLimit === 0;
  if (isUnlimited || targetLimit >= getSufficientLimit(sourceLimit)) return [];
  const shareOfOneAddress = Math.ceil(targetLimit / 2);
  const advised = Math.max(sourceLimit, getSufficientLimit(sourceLimit));
  return [
    `maxClientCnxns is ${sourceLimit} on the old servers, and ${targetLimit} on the new ones. The clients that an old host forwards share that limit, ` +
      `and one address gets at most ${shareOfOneAddress} of its connections. To make room, ${formatSettingAdvice(target, "maxClientCnxns", advised)}`,
  ];
}

/**
 * Checks the source's limit before a rollback. That limit cannot be raised, so the clients are assumed to stay spread over the
 * hosts as they are. A client that is refused at one address tries the next.
 */
export function checkSourceConnectionLimit(move: EnsemblePair, clients: readonly Client[]): Problem[] {
  const { total: limit } = getConnectionLimits(move);
  const listClientsOf = (name: string) => clients.filter(({ server }) => server === name);
  return move.from.servers
    .filter(({ name }) => !fitsThroughOneProxy(listClientsOf(name), limit))
    .map(({ name }) => ({
      code: "rollback-forwarding-too-many-connections",
      where: name,
      message:
        `${formatDestinationLimit(move)} leaves too little room for the clients of this server. ` +
        "With forwardClientPort, they would all come from this host's address.",
      fix: "Give some of them the old addresses first. Or set forwardClientPort: true and acceptForeignClients: true, to forward as many as fit and cut off the rest.",
    }));
}

/** Such as `the source's assumed maxClientCnxns of 60`. */
export function formatDestinationLimit(move: EnsemblePair): string {
  const { side, maxClientCnxns } = move.to;
  return `the ${side}'s ${maxClientCnxns === undefined ? "assumed " : ""}maxClientCnxns of ${getConnectionLimits(move).total}`;
}

function fitsThroughOneProxy(clients: readonly Client[], total: number): boolean {
  const addresses = clients.map(({ peer }) => peer.address);
  // A `perAddress` of 0 means no limit, so only the destination's limit is tested.
  return findReachedLimits(addresses, { perAddress: 0, total }).length === 0;
}
