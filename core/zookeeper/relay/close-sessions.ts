/**
 * Closes the sessions on the destination that must not survive the cutover, which deletes their ephemerals. It runs once, at the
 * commit, while writes are paused. Each open session is of one of four kinds:
 *
 * | kind     | which sessions                                                               | what happens                      |
 * | -------- | ---------------------------------------------------------------------------- | --------------------------------- |
 * | relay    | the one that the relay has opened for its own use                            | closed                            |
 * | not kept | those that the caller does not want to keep                                  | closed                            |
 * | broker   | those of Kafka brokers that have to register again anyway (`sessions.ts`)    | closed                            |
 * | kept     | all others                                                                   | its client's own timeout returns  |
 */
import { encodeCloseSession } from "../protocol/files/txn";
import { RELAY_SESSION_ID } from "../protocol/mark";
import type { RequestSender } from "./request-sender";
import type { SessionKeeper } from "./session-keeper";
import type { SessionTable } from "./sessions";

export interface ClosedSessions {
  /** The number of clients' sessions that were ended. */
  readonly sessions: number;
  /** Those of them that would have been kept, but belong to Kafka brokers that have to register again. */
  readonly brokers: readonly bigint[];
}

interface RelayParts {
  readonly sessions: SessionTable;
  readonly sender: RequestSender;
  readonly sessionKeeper: SessionKeeper;
}

export async function closeSessionsAtCutover(
  { sessions, sender, sessionKeeper }: RelayParts,
  isKept: (session: bigint) => boolean,
): Promise<ClosedSessions> {
  await sender.waitUntilNonePending();
  const classify = (session: bigint) => classifySession(session, sessions, isKept);
  const toClose = [...sessions.open.keys()].filter((session) => classify(session) !== "kept");
  const ofClients = toClose.filter((session) => classify(session) !== "relay");
  const brokers = toClose.filter((session) => classify(session) === "broker");

  await sendCloseRequests(sender, toClose);
  // This skips the brokers' sessions by itself.
  await sessionKeeper.restoreTimeoutsAtCutover(isKept);
  // No client depends on the end of the relay's own session, so that alone is not worth a round trip in the pause.
  if (ofClients.length > 0) await sender.waitUntilNonePending();
  sessionKeeper.markCutoverDone();
  return { sessions: ofClients.length, brokers };
}

function classifySession(
  session: bigint,
  { endingAtCutover }: SessionTable,
  isKept: (session: bigint) => boolean,
): "relay" | "not kept" | "broker" | "kept" {
  if (session === RELAY_SESSION_ID) return "relay";
  if (!isKept(session)) return "not kept";
  return endingAtCutover.has(session) ? "broker" : "kept";
}

/**
 * The sender replays transactions of the old ensemble, which never logged the end of these sessions. So we make such transactions up.
 *
 * Each request records its transaction's zxid in the destination's log, as the point from which an interrupted cutover resumes. A
 * made-up zxid would send that cutover searching the old ensemble's log in vain. So all of these transactions repeat the last
 * real zxid, and the sender is told not to skip them as duplicates.
 */
function sendCloseRequests(sender: RequestSender, sessions: readonly bigint[]): Promise<void> {
  const time = BigInt(new Date().getTime());
  const originals = sessions.map((clientId) =>
    encodeCloseSession({ clientId, zxid: sender.lastSubmitted, time }),
  );
  return sender.send(originals, "send repeated zxids");
}
