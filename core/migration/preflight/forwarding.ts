/** The checks of `forwardClientPort`. */
import { defineProblem, ifReachable, Refusal, type Problem } from "../../engine/errors";
import { isSecure } from "../../consumers/secure";
import { isPastPointOfNoReturn } from "../../engine/execute";
import type { Route } from "../../engine/route";
import { isLoopback, readOwnAddresses } from "../../host/addresses";
import {
  formatForwardedClient,
  observeForwardedClients,
  type ForwardedClient,
} from "../../zookeeper/observation/forwarded-clients";
import { formatSessionLossWarnings } from "../../zookeeper/steps/cutover/keep-sessions";
import { type MigrationArgs } from "../state/args";
import type { MigrationContext } from "../state/context";
import type { History } from "../state/history";
import { getConsumerDriver } from "../../consumers/drivers";
import { buildConsumerMove, isForwardedDuringMove, listClientHosts } from "../state/consumers";
import { findMigrationRoute } from "../state/route";
import type { ObservedMigration } from "./facts";

export async function checkSessionsIdentifiable({ args, source }: ObservedMigration): Promise<Problem[]> {
  const silent = needsConsToFindSessions(args) ? await formatSessionLossWarnings(source) : [];
  return silent.length > 0 ? [CONS_REQUIRED_PROBLEM] : [];
}

/** In a rollback, the old servers are stopped, so their certificates cannot be found. With `true`, the user vouches for them. */
export function checkSourceCertificatesKnown({ runtime, args }: MigrationContext): Problem[] {
  if (args.forwardClientPort === true) return [];
  return args.consumers
    .filter((consumer) => isSecure(consumer, runtime.ensemble("source")))
    .map(({ name }) => unknownCertificatesProblem(name));
}

const unknownCertificatesProblem = defineProblem("rollback-forwarding-tls", (consumer: string) => ({
  where: `consumers.${consumer}`,
  found: "a consumer that uses TLS, and would reach the old servers under the new hosts' names",
  expected: "old certificates that are known to have those names",
  fix: "If they have them, or the consumer checks no names, set forwardClientPort: true.",
}));

/** Whether a consumer is stopped for the move and cannot report its sessions, which the cutover must end. */
function needsConsToFindSessions(args: MigrationArgs): boolean {
  const route: Route = { to: "target", strategy: "live", forwards: true };
  return args.consumers.some(
    (consumer) =>
      !getConsumerDriver(consumer).listSessions &&
      !isForwardedDuringMove(buildConsumerMove(args, { consumer }, route)),
  );
}

const CONS_REQUIRED_PROBLEM: Problem = {
  code: "forwarding-needs-cons",
  where: "source",
  found: "a server that does not answer cons",
  expected:
    "for forwardClientPort, to tell the sessions of consumers that are restarted from those that are kept",
  fix: "Add cons to 4lw.commands.whitelist of the old servers.",
};

export function checkForwardingRoute({ forwardClientPort }: MigrationArgs, route: Route): Problem[] {
  if (forwardClientPort !== true || route.forwards) return [];
  return [
    {
      code: "forwarding-needs-live",
      where: "forwardClientPort",
      found: `true, with a move by ${route.strategy}`,
      expected: "a live move, since no other keeps the clients' sessions",
      fix: "Set strategy: live. If that cannot be, the preview then says why.",
    },
  ];
}

/**
 * Refuses a value of `forwardClientPort` that contradicts the finished move, because it could not take effect. A
 * rollback accepts any value.
 */
export function refuseChangedForwarding(args: MigrationArgs, history: History): void {
  const { forwardClientPort } = args;
  if (forwardClientPort === "auto" || args.active === "source") return;
  const { pendingMove, active, finalized } = history;
  const hasReachedTarget = pendingMove?.plan.operation.to === "target" && isPastPointOfNoReturn(pendingMove);
  const route = hasReachedTarget
    ? pendingMove?.plan.route
    : active === "target"
      ? findMigrationRoute(history)
      : undefined;
  if (!route || finalized || (route.forwards ?? false) === forwardClientPort) return;
  throw new Refusal([
    {
      code: "forwarding-changed",
      where: "forwardClientPort",
      found: `${forwardClientPort}, after a move to the target ${forwardClientPort ? "without" : "with"} it`,
      expected: "the value of that move",
      fix: "Set it back, or to auto. It can be changed for a rollback. finalized removes the forwarding.",
    },
  ]);
}

/** Whether the old hosts should forward now. */
export function isForwarding(history: History): boolean {
  return (
    history.isSettledOn("target") && !history.finalized && findMigrationRoute(history)?.forwards === true
  );
}

/** Returns undefined unless the old hosts are forwarding. */
export async function listForwardedClients(
  context: MigrationContext,
): Promise<ForwardedClient[] | undefined> {
  const { runtime, history } = context;
  if (!isForwarding(history)) return undefined;
  const [clients, repointed] = await Promise.all([
    observeForwardedClients({ from: runtime.ensemble("source"), to: runtime.ensemble("target") }),
    listRepointedHosts(context),
  ]);
  // A consumer's own requests from before its repointing say nothing about who still needs the old addresses.
  const wasRepointedSince = ({ isConnected, through, address = "", lastSeen = "" }: ForwardedClient) =>
    !isConnected &&
    repointed.some(
      ({ name, addresses, until }) =>
        (isLoopback(address) ? name === through : addresses.includes(address)) &&
        Date.parse(lastSeen) <= until,
    );
  return clients.filter((client) => !wasRepointedSince(client));
}

/** How much later a request may appear than it was sent, because of rounding and the time that the query takes. */
const LAST_SEEN_TOLERANCE_MS = 3_000;

/** Lists the hosts of the repointed consumers, each with the latest time at which its consumer used an old address. */
function listRepointedHosts({ runtime, args, history }: MigrationContext) {
  return Promise.all(
    args.consumers.flatMap((consumer) => {
      const end = history.findLastRepointing(consumer.name)?.entries.at(-1)?.at;
      if (end === undefined || history.awaitsRepointing(consumer.name)) return [];
      return listClientHosts(consumer).map(async ({ name, address }) => ({
        name,
        addresses: [address, ...((await ifReachable(readOwnAddresses(runtime.host(name)))) ?? [])],
        until: Date.parse(end) + LAST_SEEN_TOLERANCE_MS,
      }));
    }),
  );
}

/** Refuses to finalize while clients use the old addresses, because finalizing removes the forwarding. */
export function checkNoForwardedClients(clients: readonly ForwardedClient[]): Problem[] {
  return clients
    .filter(({ isCurrent }) => isCurrent)
    .map((client) => ({
      code: "old-addresses-in-use",
      where: "finalized",
      found: formatForwardedClient(client),
      expected: "no client of the old addresses for a minute, before the forwarding is removed",
      fix: "Give it the new addresses, and restart it. pulumi-zookeeper status lists who is left.",
    }));
}
