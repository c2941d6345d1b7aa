/** Asks one server process which options it runs with. `/config` is safe while the server starts. */
import { MigrationError } from "../../engine/errors";
import { DialFailed, type Endpoint } from "../../host/contract";
import { getText } from "../../host/http";
import { readConfigOption, readHttp } from "./read/http";

/** One option as the server process has loaded it; undefined when it does not tell: it is stopped, older than 2.5, or its HTTP server is off. */
export async function askConfig(server: Endpoint, option: string): Promise<string | undefined> {
  try {
    const reply = await getText(server, `/config?name=${option}`, { timeoutMs: 3000 });
    const headers = { location: reply.headers.location };
    const answer = readHttp({ status: reply.status, headers, body: reply.body }, readConfigOption);
    return answer.kind === "ok" ? answer.value.value : undefined;
  } catch (error) {
    // The server is stopped, or has just ended. The caller wants to find that out, so it is not an error.
    if (error instanceof DialFailed || error instanceof MigrationError) return undefined;
    throw error;
  }
}
