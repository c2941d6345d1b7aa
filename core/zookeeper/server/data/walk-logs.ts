/** Reads the transactions after a given zxid from a server's logs. The server need not run. */
import type { Host } from "../../../host/contract";
import { drain } from "../../protocol/files/drain";
import { unread, walkLog } from "../../protocol/files/log";
import { txnOf, type Txn } from "../../protocol/files/txn";
import { logsFrom, type NamedFile } from "./data-directory";

/** The position up to which a server's logs were read. */
export interface LogPosition {
  readonly log: string;
  readonly bytes: number;
}

interface Logs {
  readonly dataLogDir: string;
  /** All that are there, oldest first. */
  readonly logs: readonly NamedFile[];
  readonly after: bigint;
  /** Where these logs have `after`. Saves reading what comes before. */
  readonly end?: LogPosition;
}

/** Of a corrupt log, the part before the break is visited. @returns false if there was one */
export async function walkLogs(
  host: Host,
  { dataLogDir, logs, after, end }: Logs,
  visit: (txn: Txn, file: string, payload: Buffer) => void,
): Promise<boolean> {
  let isIntact = true;
  for (const name of logsFrom(logs, after)) {
    const start = name === end?.log ? end.bytes : 0;
    const bytes = await host.readStream(`${dataLogDir}/version-2/${name}`, { start, withoutPadding: true });
    const walk = walkLog(unread(name, start), bytes as AsyncIterable<Buffer>, (payload) => {
      const txn = txnOf(payload);
      if (txn.zxid > after) visit(txn, name, payload);
    });
    if ((await drain(walk)).end.kind === "corrupt") isIntact = false;
  }
  return isIntact;
}
