/**
 * Inserts small blocks into the replicated tables over one replica's HTTP port, table after table.
 *
 * Payloads are derived from the writer and row id, so the ledger can verify rows without storing their data.
 */
import { createHash } from "node:crypto";
import { TABLES } from "../clickhouse";
import { sendStatement, type Client } from "./statement";
import { WriterLoop } from "./writer-loop";

const ROWS_PER_BLOCK = 5;

export class InsertWriter {
  readonly loop: WriterLoop;
  private next = 0;
  private wasRefused = false;

  constructor(
    private readonly client: Client,
    private readonly run: string,
    perSecond: number,
  ) {
    this.loop = new WriterLoop(() => this.insert(), perSecond);
  }

  private async insert(): Promise<void> {
    const { replica, ledger } = this.client;
    const from = this.next;
    const to = from + ROWS_PER_BLOCK - 1;
    this.next = to + 1; // Never reuse ids, because even a failed insert may have stored its rows.
    const table = TABLES[(from / ROWS_PER_BLOCK) % TABLES.length] ?? TABLES[0];
    const writer = `${this.run}-${replica}`;
    const began = Date.now();
    const reason = await sendStatement(
      this.client,
      `INSERT INTO lab.${table} FORMAT TabSeparated\n${formatRowBlock(writer, from)}`,
    );
    const at = Date.now();
    if (reason === undefined) {
      ledger.add({ kind: "insert", at, replica, table, writer, from, to, ms: at - began });
    } else {
      ledger.add({ kind: "failure", at, replica, of: "insert", reason });
      if (!this.wasRefused) ledger.note(`${replica} refuses inserts: ${reason}`);
    }
    this.wasRefused = reason !== undefined;
  }
}

export function computeRowPayload(writer: string, id: number): string {
  return createHash("sha256").update(`${writer}:${id}`).digest("hex");
}

function formatRowBlock(writer: string, from: number): string {
  const day = new Date().toISOString().slice(0, 10);
  const formatRow = (id: number) => `${day}\t${writer}\t${id}\t${computeRowPayload(writer, id)}\n`;
  return Array.from({ length: ROWS_PER_BLOCK }, (_, index) => formatRow(from + index)).join("");
}
