/** Checks whether enough servers of an ensemble work together to accept writes, and waits until they do. */
import { MigrationError } from "../../engine/errors";
import type { Observation } from "../../engine/step";
import { waitFor } from "../../engine/wait";
import { isLed, runs, formatEach, type Answered } from "../protocol/srvr";
import type { Ensemble } from "./ensemble";
import { type Mode, parseMntr } from "../protocol/four-letter-words";

/** Two servers of 3.4.14 were seen to take 42 s when the third was dead. That is more than one initLimit. */
const LEADER_TIMEOUT_MS = 120_000;
/** The time that a follower needs to sync with its new leader, or a busy server to answer. */
const SETTLES_WITHIN_MS = 10_000;

/** Whether the servers can accept writes. If enough of them may be running, we wait for an election to end. */
export async function servesWithQuorum(ensemble: Ensemble): Promise<boolean> {
  const { serves } = await waitFor(() => findQuorum(ensemble, mayRun), {
    timeoutMs: SETTLES_WITHIN_MS,
  });
  return serves;
}

/** Only waits for servers that are known to run, because this wait is long and a dead host looks like a slow server. */
export async function waitForLeader(ensemble: Ensemble): Promise<void> {
  const observation = await waitFor(() => findQuorum(ensemble, runs), {
    timeoutMs: LEADER_TIMEOUT_MS,
  });
  if (!observation.done) {
    throw new MigrationError(
      "leader-not-elected",
      `${observation.found} ${LEADER_TIMEOUT_MS / 1000} s after the start, expected a leader. Check the servers' logs for the reason.`,
    );
  }
}

/** Whether so many servers are known to be down that the others are no quorum. */
export async function isQuorumDown(ensemble: Ensemble): Promise<boolean> {
  const answers = await ensemble.voters.status({ quick: true });
  const maybeUp = answers.filter((one) => mayRun(one) || one.answer === undefined);
  return maybeUp.length < ensemble.quorum;
}

/**
 * A leader alone is not a quorum yet. It answers first, and its followers answer once they are synced. If less than a
 * majority is started, there is nothing to wait for: the others are started later, or cannot be started.
 */
async function findQuorum(
  ensemble: Ensemble,
  isStarted: (one: Answered) => boolean,
): Promise<Observation & { readonly serves: boolean }> {
  const answers = await ensemble.voters.status({ quick: true });
  const quorum = ensemble.quorum;
  const serves = answers.filter(isLed).length >= quorum;
  const done = serves || answers.filter(isStarted).length < quorum;
  return { done, found: formatEach(answers), serves };
}

/** Includes servers that are slow to answer. */
function mayRun(one: Answered): boolean {
  return runs(one) || one.answer?.kind === "late";
}

/** @throws MigrationError if they have not joined in that time */
export async function awaitJoined(ensemble: Ensemble, timeoutMs: number): Promise<void> {
  const { done, found } = await waitFor(() => haveJoined(ensemble), { timeoutMs });
  if (!done)
    throw new MigrationError("server-not-joined", `${found}. Check the servers' logs for the reason.`);
}

/** Observers count as joined. The leader does not count them as synced. */
export async function haveJoined({ servers }: Ensemble): Promise<Observation<never>> {
  const answers = await Promise.all(servers.map((server) => server.status()));
  const modes = answers.map((answer) => (answer.kind === "serving" ? answer.mode : answer.kind));
  const found = servers.map(({ name }, index) => `${name} ${modes[index]}`).join(", ");
  // With standaloneEnabled=false, a single server leads.
  const lead = servers.length === 1 && modes[0] !== "leader" ? "standalone" : "leader";
  const leader = servers[modes.indexOf(lead)];
  const count = (mode: Mode) => modes.filter((one) => one === mode).length;
  const complete = count(lead) === 1 && count("follower") + count("observer") === servers.length - 1;
  if (!complete || !leader) return { done: false, found };
  if (servers.length === 1) return { done: true, found };
  const mntr = await leader.ask("mntr");
  // If the server does not allow mntr, we only have its answer to srvr.
  if (mntr.kind !== "answered") return { done: true, found };
  const synced = parseMntr(mntr.text).syncedFollowers ?? 0;
  return { done: synced === count("follower"), found: `${found}, ${synced} synced` };
}
