/** Reads the replicated tables over one replica's HTTP port, table after table. */
import { TABLES } from "../clickhouse";
import { sendStatement, type Client } from "./statement";
import { WriterLoop } from "./writer-loop";

export function createSelectLoop(client: Client, perSecond: number): WriterLoop {
  const { replica, ledger } = client;
  let sent = 0;
  return new WriterLoop(async () => {
    const reason = await sendStatement(
      client,
      `SELECT count(), max(id) FROM lab.${TABLES[sent++ % TABLES.length]}`,
    );
    const at = Date.now();
    ledger.add(
      reason === undefined
        ? { kind: "select", at, replica }
        : { kind: "failure", at, replica, of: "select", reason },
    );
  }, perSecond);
}
