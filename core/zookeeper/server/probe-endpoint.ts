/**
 * Finds out whether anything listens at one address, for the check that a server is really stopped (`probe-addresses.ts`). An
 * address that accepts the connection counts even if it never answers, because a frozen or busy server behaves like that.
 */
import { MigrationError } from "../../engine/errors";
import { formatEndpoint, type Dialler, type Endpoint } from "../../host/contract";
import { parseSrvr, type Answer } from "../protocol/four-letter-words";
import { sendFourLetterWord } from "../protocol/four-letter-words/ask";

/** The response from an address that accepted the connection. */
export interface ProbeReply {
  /** Where the query was sent, such as `10.0.0.11:2181, asked from zk-old2`. */
  readonly at: string;
  /** Whether the server sent any data, rather than only accepting the connection. */
  readonly answers: boolean;
  /** The last zxid, if the server serves. */
  readonly zxid?: bigint;
}

/**
 * Sends `srvr` once, and waits for the answer until `deadline` resolves.
 * @returns undefined if no connection was made
 */
export async function probeEndpoint(
  endpoint: Endpoint,
  deadline: Promise<unknown>,
): Promise<ProbeReply | undefined> {
  const at = `${formatEndpoint(endpoint)}, asked from ${endpoint.host.name}`;
  const dialler = new WatchedDialler(endpoint.host);
  const controller = new AbortController();
  const query = trySrvr({ ...endpoint, host: dialler }, controller.signal);
  const answer = await Promise.race([query, deadline.then(() => undefined)]);
  controller.abort();

  if (!dialler.hasConnected) return undefined;
  const zxid = answer?.kind === "answered" ? parseSrvr(answer.text).zxid : undefined;
  return { at, answers: answer !== undefined && answer.kind !== "silent", zxid };
}

/** @returns undefined if the query has failed */
async function trySrvr(endpoint: Endpoint, signal: AbortSignal): Promise<Answer | undefined> {
  try {
    return await sendFourLetterWord(endpoint, "srvr", { signal });
  } catch (error) {
    if (error instanceof MigrationError) return undefined;
    throw error;
  }
}

/** Connects through a host, and remembers whether that has succeeded, which an unanswered query would not tell. */
class WatchedDialler implements Dialler {
  readonly name: string;
  readonly address: string;
  hasConnected = false;

  constructor(private readonly host: Dialler) {
    this.name = host.name;
    this.address = host.address;
  }

  async dial(port: number, address?: string) {
    const socket = await this.host.dial(port, address);
    this.hasConnected = true;
    return socket;
  }
}
