/** Opens a connection within a deadline. */
import type { Duplex } from "node:stream";
import { dial, type Endpoint } from "./contract";
import type { Deadline } from "./deadline";

/**
 * Rejects as `host.dial` does, or with `createTimeoutError()` at the deadline. A connection that opens after the
 * deadline is closed.
 */
export async function dialWithDeadline(
  endpoint: Endpoint,
  deadline: Deadline,
  createTimeoutError: () => Error,
): Promise<Duplex> {
  const dialling = dial(endpoint);
  try {
    return await deadline.race(dialling, createTimeoutError);
  } catch (error) {
    dialling.then(
      (dialled) => dialled.destroy(),
      () => {},
    );
    throw error;
  }
}
