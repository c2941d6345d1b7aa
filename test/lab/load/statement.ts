/** Sends a statement of the load to ClickHouse, without retries. */
import { CLICKHOUSE_HTTP_PORT } from "../layout";
import type { Ledger } from "./ledger";

/** The load generator's connection details for one ClickHouse replica. */
export interface Client {
  readonly replica: string;
  readonly address: string;
  readonly ledger: Ledger;
  /** After this time without an answer, a statement has failed. */
  readonly timeoutMs: number;
}

/** @returns why the server did not acknowledge, or undefined if it did */
export async function sendStatement(
  { address, timeoutMs }: Client,
  sql: string,
): Promise<string | undefined> {
  try {
    // `wait_end_of_query` makes the HTTP status reliable. Without it, ClickHouse may send 200 and then an error.
    const response = await fetch(`http://${address}:${CLICKHOUSE_HTTP_PORT}/?wait_end_of_query=1`, {
      method: "POST",
      body: sql,
      signal: AbortSignal.timeout(timeoutMs),
    });
    const text = await response.text();
    return response.ok ? undefined : (text.split("\n")[0] ?? "").slice(0, 200);
  } catch (error) {
    const { message, cause } = error as Error;
    return cause instanceof Error ? cause.message : message;
  }
}
