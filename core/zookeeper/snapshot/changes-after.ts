/** Finds the types of the transactions that a server has logged after a given position. */
import type { HostAccess } from "../../transports/contract";
import { continueLog, unread } from "../files/log";
import { txnName } from "../files/txn-types";
import { listFiles, type Folders } from "./judge-files";

/** The position up to which a server's logs were read. */
export interface LogPosition {
  readonly log: string;
  readonly bytes: number;
}

/**
 * Does not count opened and closed sessions.
 * @returns undefined if the position is unknown, or a log is missing or corrupt
 */
export async function changesAfter(
  host: HostAccess,
  folders: Folders,
  end: LogPosition | undefined,
): Promise<readonly string[] | undefined> {
  if (!end) return undefined;
  const { logs } = await listFiles(host, folders);
  const at = logs.findIndex(({ name }) => name === end.log);
  if (at === -1) return undefined;
  const types = new Set<number>();
  for (const { name } of logs.slice(at)) {
    const start = name === end.log ? end.bytes : 0;
    const stream = await host.readStream(`${folders.dataLogDir}/version-2/${name}`, { start });
    const verdict = await continueLog(unread(name, start), stream as AsyncIterable<Buffer>);
    if (verdict.end.kind === "corrupt") return undefined;
    for (const type of verdict.types) types.add(type);
  }
  return [...types].filter((type) => !SESSION_ONLY.has(type)).map(txnName);
}

/** error, createSession, closeSession: they do not change persistent znodes. */
const SESSION_ONLY: ReadonlySet<number> = new Set([-1, -10, -11]);
