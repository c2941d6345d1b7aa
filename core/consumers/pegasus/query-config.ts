/** Queries a Pegasus process for its loaded options. `/config` is safe to call while the server starts. */
import { MigrationError } from "../../engine/errors";
import { DialFailed, type Endpoint } from "../../host/contract";
import { requestText } from "../../host/http";
import { parseMetaHttpReply, readConfigOption } from "./read/http";

/**
 * Returns undefined if the server does not report the option because it is stopped, is older than 2.5, or has HTTP
 * disabled.
 */
export async function queryConfigOption(server: Endpoint, option: string): Promise<string | undefined> {
  try {
    const reply = await requestText(server, `/config?name=${option}`, { timeoutMs: 3000 });
    const headers = { location: reply.headers.location };
    const answer = parseMetaHttpReply({ status: reply.status, headers, body: reply.body }, readConfigOption);
    return answer.kind === "ok" ? answer.value.value : undefined;
  } catch (error) {
    // A stopped server is an expected outcome rather than an error.
    if (error instanceof DialFailed || error instanceof MigrationError) return undefined;
    throw error;
  }
}
