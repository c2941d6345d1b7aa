/** The time limit of the write pause: how long it is, what the preview says about it, and what it costs clients. */
import { ifReachable } from "../../engine/errors";
import type { Plan } from "../../engine/step";
import { formatMs } from "../../host/deadline";
import type { EnsembleFacts } from "../../zookeeper/observation/observe";
import { parseCons } from "../../zookeeper/protocol/four-letter-words";
import { findQuorumAddress } from "../../zookeeper/relay/served-tree";
import { readLeaderSessions } from "../../zookeeper/relay/status";
import type { Ensemble } from "../../zookeeper/server/ensemble";
import { commit } from "../../zookeeper/steps/cutover/commit";
import { cutover, MAX_CUTOVER_ATTEMPTS } from "../../zookeeper/steps/cutover/cutover";
import { freeze } from "../../zookeeper/steps/fence/freeze";
import type { MigrationArgs } from "../state/args";
import type { MigrationFacts } from "../preflight/facts";
import { roundUpToBound } from "./bounds";

/** Covers starting the JVMs and an election. Two 3.4.14 servers have needed 42 s to elect a leader without the third. */
const SNAPSHOT_BASE_LIMIT_SECONDS = 60;
/** A fifth of the speed at which three servers that shared two cores were measured to load a snapshot. */
const LOAD_BYTES_PER_SECOND = 2_000_000;

/** The round trips of a live cutover: freeze and drain, replay, pin, journal, end sessions, open, and kill. */
const CUTOVER_ROUND_TRIPS = 7;
/** The time that the hosts spend on their part of these round trips, rounded up from `npm run bench -- live`. */
const CUTOVER_WORK_MS = 200;

/**
 * Returns the lease of a move by snapshot, which has to outlast the destination's start.
 * @param from the observed ensemble that has the data. Absent for an offline plan.
 */
export function computeSnapshotLeaseSeconds(
  { maxPauseSeconds }: MigrationArgs,
  from?: EnsembleFacts,
): number {
  const sizes = from?.servers.flatMap(({ seen }) => seen?.snapshots.map(({ bytes }) => bytes) ?? []) ?? [];
  const loadSeconds = Math.floor(roundUpToBound(Math.max(0, ...sizes)) / LOAD_BYTES_PER_SECOND);
  return Math.max(maxPauseSeconds, SNAPSHOT_BASE_LIMIT_SECONDS + loadSeconds);
}

/** Returns the summary's words about the limit, and its warnings. Both are empty for a move that freezes nothing. */
export function describePauseLimit(
  { maxPauseSeconds }: MigrationArgs,
  plan: Plan,
): { readonly limit: string[]; readonly warnings: string[] } {
  if (cutover.isIn(plan))
    return { limit: [`aborted after ${maxPauseSeconds} s (${MAX_CUTOVER_ATTEMPTS} attempts)`], warnings: [] };
  const leaseSeconds = freeze.findParams(plan)?.leaseSeconds;
  if (leaseSeconds === undefined) return { limit: [], warnings: [] };
  const warning = commit.findParams(plan)?.isClosed
    ? "an abort after a freeze that is longer than a client's session timeout expires its session"
    : "the destination cannot be closed to clients with a firewall, so the frozen servers cannot thaw by themselves: " +
      "if this machine fails during the pause, writes stay paused until the next pulumi up";
  return { limit: [`aborted after ${leaseSeconds} s`], warnings: [warning] };
}

/** Estimates the pause of a live cutover from the measured distance to the source's leader, such as `about 300 ms`. */
export async function estimateCutoverPause({
  source,
  ensemble: { leader },
}: MigrationFacts): Promise<string | undefined> {
  if (!leader) return undefined;
  const roundTrips: number[] = [];
  while (roundTrips.length < 3) {
    const began = performance.now();
    await source.server(leader.name).status();
    // `srvr` takes two round trips: one to connect, and one to ask.
    roundTrips.push((performance.now() - began) / 2);
  }
  const pauseMs = CUTOVER_WORK_MS + CUTOVER_ROUND_TRIPS * Math.min(...roundTrips);
  return `about ${formatMs(Math.ceil(pauseMs / 100) * 100)}`;
}

/**
 * Warns if an aborted cutover could expire a session. Its deadline keeps running during the freeze, and a client pings
 * after a third of its timeout, and gives up on its server after two thirds (`ClientCnxn.SendThread`).
 */
export async function warnOfShortSessions(
  { maxPauseSeconds }: MigrationArgs,
  facts: MigrationFacts,
): Promise<string[]> {
  const neededMs = 3 * maxPauseSeconds * 1000;
  const timeouts = (await readTimeoutsFromCons(facts.source)) ?? (await readTimeoutsFromLeader(facts));
  const consequence = `an aborted cutover may expire sessions whose timeout is under ${formatMs(neededMs)}`;
  if (!timeouts) return [`the clients' session timeouts could not be read: ${consequence}`];
  const shortestMs = timeouts.reduce((shortest, ms) => Math.min(shortest, ms), Infinity);
  if (shortestMs >= neededMs) return [];
  return [
    `a client has a session timeout of ${formatMs(shortestMs)}: ${consequence}. Raise it, or lower maxPauseSeconds`,
  ];
}

/** @returns undefined unless every server answers, which 3.5 and later do only if `cons` is whitelisted */
async function readTimeoutsFromCons({ servers }: Ensemble): Promise<number[] | undefined> {
  const answers = await Promise.all(servers.map((server) => ifReachable(server.sendFourLetterWord("cons"))));
  const texts = answers.flatMap((answer) => (answer?.kind === "answered" ? answer.text : []));
  if (texts.length < servers.length) return undefined;
  return texts.flatMap(parseCons).flatMap(({ sessionId, timeout }) => (sessionId && timeout ? timeout : []));
}

async function readTimeoutsFromLeader({ source, ensemble }: MigrationFacts): Promise<number[] | undefined> {
  const leader = ensemble.servers.find(({ server }) => server.name === ensemble.leader?.name);
  const quorum = leader && findQuorumAddress(leader, leader.seen?.myid);
  if (!leader || !quorum) return undefined;
  const read = await ifReachable(readLeaderSessions({ server: source.server(leader.server.name), quorum }));
  return read && [...read.sessions.open.values()];
}
