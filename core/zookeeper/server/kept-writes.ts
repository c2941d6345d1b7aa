/** Finds up to which time a server's files have the clients' writes, so that an operator can weigh a loss without knowing zxids. */
import { askEach, listEvidence } from "../../engine/ask";
import { findLastRecentWrite, type LoggedWrite } from "./data/logged-writes";
import type { Server } from "./ensemble";

/**
 * Returns the latest write in the logs of these servers, which need not run. A host that does not answer is left out, so the
 * files may have later writes.
 *
 * @returns undefined if no write could be read
 */
export async function findLastKeptWrite(servers: readonly Server[]): Promise<LoggedWrite | undefined> {
  const answers = await askEach(servers, ({ host, ensemble }) => findLastRecentWrite(host, ensemble));
  const writes = listEvidence(answers).filter((write) => write !== undefined);
  return writes.toSorted((a, b) => Number(BigInt(a.zxid) - BigInt(b.zxid))).at(-1);
}

/** Returns a phrase such as `the writes up to 2026-03-01 02:14:07 UTC`. */
export function describeKeptWrites({ timeMs, isReplicated }: LoggedWrite): string {
  const time = new Date(timeMs)
    .toISOString()
    .replace("T", " ")
    .replace(/\.\d+Z$/, " UTC");
  return isReplicated ? `the writes that were replicated by ${time}` : `the writes up to ${time}`;
}
