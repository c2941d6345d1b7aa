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
import { hasLeader } from "../protocol/srvr";
import { findRestartHazard, repairAclsAfterSync } from "./acl-loss";
import { formatServers, type Ensemble, type Server, type ServerStatus } from "./ensemble";
import type { Expiry } from "./expiry";
import { awaitAllServersJoined, findLeader, waitForLeader } from "./quorum";
import type { Reporter } from "./server-options";

interface ExpiryRestarts {
  readonly servers: readonly Server[];
  /** The mode that the servers get: `suspended`, or `normal` to resume the expiry. */
  readonly wanted: Expiry;
  /**
   * Whether clients use the ensemble already. If they do not, the caller must have paused the replication, because the
   * restarts then assume that no transaction arrives.
   * @default false
   */
  readonly hasClients?: boolean;
}

/**
 * Restarts these servers one at a time, the leader last, so that there is only one election. If a restart would endanger the
 * quorum, or the server's ACLs (`acl-loss.ts`), that restart and the remaining ones are postponed, with a warning.
 */
export async function restartWithExpiryMode(
  ensemble: Ensemble,
  restarts: ExpiryRestarts,
  reporter: Reporter,
): Promise<void> {
  if (restarts.servers.length > 0) await waitForLeader(ensemble);
  // Only the members that serve now are waited for, so that a server that is cut off from its peers does not hold up the others.
  const servingMembers = await selectServingMembers(ensemble);

  let pending = restarts.servers;
  while (isNotEmpty(pending)) {
    const leader = await findLeader(servingMembers);
    const server = pickFollowerFirst(pending, leader);
    const obstacle =
      (await findQuorumRisk(ensemble, restarts.wanted)) ?? (await findAclRisk(ensemble, restarts));
    if (obstacle) return reporter.warn(describePostponement(pending, obstacle, restarts));

    await killAndStart(server, restarts.wanted, reporter);
    // If there was no leader before the restart, the servers may have none to join afterwards.
    if (leader) await awaitAllServersJoined(servingMembers);
    if (leader && restarts.hasClients) await repairAclsAfterSync(server, reporter);

    pending = pending.filter((other) => other !== server);
  }
}

async function selectServingMembers(ensemble: Ensemble): Promise<Ensemble> {
  const statuses = await ensemble.status();
  return ensemble.selectServers(statuses.filter(hasLeader).map(({ name }) => name));
}

type NonEmptyServers = readonly [Server, ...Server[]];

function isNotEmpty(servers: readonly Server[]): servers is NonEmptyServers {
  return servers.length > 0;
}

function pickFollowerFirst(pending: NonEmptyServers, leader: Server | undefined): Server {
  return pending.find(({ name }) => name !== leader?.name) ?? pending[0];
}

/** Returns why one restart must wait for the sake of the quorum, or undefined if it need not. */
async function findQuorumRisk(ensemble: Ensemble, wanted: Expiry): Promise<string | undefined> {
  // A restart that suspends the expiry is urgent, because it protects the copy. It may cost the quorum, since no client is there yet.
  if (wanted === "suspended") return undefined;

  // A restart that resumes the expiry can wait. If it cost the quorum before the cutover, a server in the normal mode could win
  // the election, and delete znodes too early. After the cutover, clients would see an outage.
  const voters = (await ensemble.status()).filter((status) => !isObserver(status));
  const { quorum } = ensemble.selectServers(voters.map(({ name }) => name));
  const servingCount = voters.filter(hasLeader).length;
  const canSpareOneVoter = servingCount > quorum;
  // An ensemble of one or two voters can never spare one. If all voters serve, waiting would gain nothing.
  const areAllVotersServing = servingCount === voters.length;
  if (canSpareOneVoter || areAllVotersServing) return undefined;
  return "it would cost the quorum. That lasts until the other servers are back";
}

/** Without clients, the caller has paused the replication, so a copy from the leader is exact. */
async function findAclRisk(ensemble: Ensemble, { hasClients }: ExpiryRestarts): Promise<string | undefined> {
  const hazard = hasClients ? await findRestartHazard(ensemble) : undefined;
  return hazard && `${hazard}. That lasts until those clients pause, or the ensemble is upgraded`;
}

function isObserver({ server, answer }: ServerStatus): boolean {
  if (server.observer) return true;
  return answer?.kind === "serving" && answer.mode === "observer";
}

/**
 * The server is killed, because a leader that shuts down gracefully takes longer to release its followers. That is
 * safe, since every acknowledged write is on disk.
 */
async function killAndStart(server: Server, expiry: Expiry, reporter: Reporter): Promise<void> {
  const suspendsExpiry = expiry === "suspended";
  reporter.log(
    `${server.name}  restart, so that it ${suspendsExpiry ? "keeps" : "deletes"} empty containers and expired TTL znodes`,
  );
  await server.stop({ kill: true });
  await server.start({ suspendsExpiry, reporter });
}

function describePostponement(
  postponed: readonly Server[],
  reason: string,
  { wanted, hasClients }: ExpiryRestarts,
): string {
  const finding = `the restart of ${formatServers({ servers: postponed })} is postponed, because ${reason}.`;
  const advice = hasClients ? " Run pulumi up after that." : "";
  return `${finding} ${POSTPONEMENT_EFFECTS[wanted]}${advice}`;
}

const POSTPONEMENT_EFFECTS: Readonly<Record<Expiry, string>> = {
  normal: "TTL znodes are deleted late until these servers and the leader have been restarted.",
  suspended:
    "If their leader deletes a container or TTL znode before the cutover, the data must be copied again.",
};
