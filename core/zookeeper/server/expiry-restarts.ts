/**
 * Restarts the servers of a live move's destination in order to suspend or resume their expiry, the deletion of empty containers
 * and expired TTL znodes.
 *
 * Expiry is suspended by a JVM flag that gives the leader's checks a long interval (`expiry.ts`), so only a restart changes the
 * mode. The interval counts from the leader's election, so restarting the leader also postpones its first check. There are
 * three occasions:
 *
 * 1. While the data is replicated, restarts keep the expiry suspended.
 * 2. Shortly before the cutover, the followers resume it. That is harmless while they follow, because only a leader deletes.
 * 3. After the cutover, the leader and any remaining servers resume it.
 */
import { ask, askEach, isConfirmed, RETHROW_FAILED, selectConfirmed } from "../../engine/ask";
import type { HandlerContext } from "../../engine/step";
import { defineScript } from "../../host/script";
import { SUSPENDED_EXPIRY } from "../config/expiry-flag";
import { hasLeader } from "../protocol/srvr";
import { restartUnlessAclsAtRisk } from "./acl-loss";
import { formatServers, listServerNames, type Ensemble, type Server, type ServerStatus } from "./ensemble";
import { readZnodeExpiryMode, type Expiry } from "./expiry";
import { awaitAllServersJoined, findLeader, waitForLeader } from "./quorum";

/**
 * Lists the servers that must be restarted to keep the expiry suspended: those without the flag, for example after a
 * reboot, and a leader that has used half of its interval. The other half is left for the cutover.
 * @param hasExpiring whether the tree is known to have containers or TTL znodes
 */
export async function listServersAboutToExpire(ensemble: Ensemble, hasExpiring: boolean): Promise<Server[]> {
  const modes = await askEach(ensemble.servers, readZnodeExpiryMode, RETHROW_FAILED);
  const flagged = selectConfirmed(modes, (mode) => mode === "suspended");
  // Servers get the flag only for a tree with such znodes, so a server that has the flag proves that there are some.
  if (!hasExpiring && flagged.length === 0) return [];
  const unflagged = selectConfirmed(modes, (mode) => mode === "normal");
  const leader = await findLeader(ensemble);
  if (!leader || !flagged.includes(leader)) return unflagged;
  const termAge = await ask(
    leader.host.query(readTermAgeScript, { dataDir: ensemble.dataDir }),
    RETHROW_FAILED,
  );
  const isLeaderDue = isConfirmed(termAge, (ageMs) => ageMs >= SUSPENDED_EXPIRY.intervalMs / 2);
  return isLeaderDue ? [...unflagged, leader] : unflagged;
}

interface ExpiryRestarts {
  readonly servers: readonly Server[];
  /** The mode that the servers get. */
  readonly wanted: Expiry;
  /**
   * Whether clients use the ensemble already. If they do not, the caller must have paused the replication, because the
   * restarts then assume that no transaction arrives.
   * @default false
   */
  readonly hasClients?: boolean;
}

type Reporter = Pick<HandlerContext<unknown>, "log" | "warn">;

/**
 * Restarts these servers one at a time, the leader last, so that there is only one election. If one of them must not be restarted
 * now, the remaining restarts are postponed, with a warning.
 */
export async function restartWithExpiryMode(
  ensemble: Ensemble,
  restarts: ExpiryRestarts,
  reporter: Reporter,
): Promise<void> {
  if (restarts.servers.length > 0) await waitForLeader(ensemble);
  // Only the members that serve now are waited for, so that a server that is cut off from its peers does not hold up the others.
  const servingStatuses = (await ensemble.status()).filter(hasLeader);
  const servingMembers = ensemble.selectServers(listServerNames({ servers: servingStatuses }));

  let pending = restarts.servers;
  while (isNotEmpty(pending)) {
    const leader = await findLeader(servingMembers);
    const follower = pending.find(({ name }) => name !== leader?.name);
    const next = follower ?? pending[0];
    // If there is no leader before the restart, the servers may have none to join afterwards.
    const membersToAwait = leader ? servingMembers : undefined;
    const obstacle = await restartUnlessRisky(next, { ...restarts, ensemble, membersToAwait }, reporter);
    if (obstacle) return reporter.warn(describePostponement(pending, obstacle, restarts));
    pending = pending.filter((server) => server !== next);
  }
}

function isNotEmpty(servers: readonly Server[]): servers is readonly [Server, ...Server[]] {
  return servers.length > 0;
}

interface SingleRestart extends ExpiryRestarts {
  readonly ensemble: Ensemble;
  /** The members that must have joined a leader again before the restart is complete. */
  readonly membersToAwait?: Ensemble;
}

/** @returns why the server was not restarted, or undefined if it was */
async function restartUnlessRisky(
  server: Server,
  { ensemble, wanted, hasClients, membersToAwait }: SingleRestart,
  { log, warn }: Reporter,
): Promise<string | undefined> {
  // Losing the quorum causes an election. While expiry is being resumed, a server that is back to normal may win it, and would
  // delete znodes too early if the cutover is still to come. While expiry is being suspended, there are no clients, and the
  // restart is needed to protect the copy.
  const resumesExpiry = wanted === "normal";
  if (resumesExpiry && !(await canRestartOneAndKeepQuorum(ensemble)))
    return "it would cost the quorum. That lasts until the other servers are back";

  const restart = async () => {
    await killAndStart(server, wanted, log);
    if (membersToAwait) await awaitAllServersJoined(membersToAwait);
  };
  // A restart can also damage the server's ACLs (`acl-loss.ts`).
  return restartUnlessAclsAtRisk(server, restart, { isPaused: !hasClients, warn });
}

/** Whether a quorum remains while one server restarts. With one or two voters, it is enough that all of them serve. */
async function canRestartOneAndKeepQuorum(ensemble: Ensemble): Promise<boolean> {
  const voters = (await ensemble.status()).filter((status) => !isObserver(status));
  const { quorum } = ensemble.selectServers(voters.map(({ name }) => name));
  const servingCount = voters.filter(hasLeader).length;
  return servingCount > quorum || servingCount === voters.length;
}

function isObserver({ server, answer }: ServerStatus): boolean {
  if (server.observer) return true;
  return answer?.kind === "serving" && answer.mode === "observer";
}

/**
 * The server is killed, because a leader that shuts down gracefully takes longer to release its followers. That is
 * safe, since every acknowledged write is on disk.
 */
async function killAndStart(server: Server, expiry: Expiry, log: (line: string) => void): Promise<void> {
  const suspendsExpiry = expiry === "suspended";
  log(
    `${server.name}  restart, so that it ${suspendsExpiry ? "keeps" : "deletes"} empty containers and expired TTL znodes`,
  );
  await server.stop({ kill: true });
  await server.start({ suspendsExpiry });
}

function describePostponement(
  postponed: readonly Server[],
  obstacle: string,
  { wanted, hasClients }: ExpiryRestarts,
): string {
  const finding = `the restart of ${formatServers({ servers: postponed })} is postponed, because ${obstacle}.`;
  const advice = hasClients ? " Run pulumi up after that." : "";
  return `${finding} ${POSTPONEMENT_EFFECTS[wanted]}${advice}`;
}

const POSTPONEMENT_EFFECTS: Readonly<Record<Expiry, string>> = {
  normal: "TTL znodes are deleted late until these servers and the leader have been restarted.",
  suspended:
    "If their leader deletes a container or TTL znode before the cutover, the data must be copied again.",
};

/** Returns an upper bound for the milliseconds since the leader was elected. */
export const readTermAgeScript = defineScript<{ dataDir: string }>(
  __dirname,
  "scripts/read-term-age.sh",
).returning(({ stdout }) => Number(stdout) * 1000);
