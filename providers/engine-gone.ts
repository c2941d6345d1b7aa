/**
 * Ends this process when Pulumi's engine has ended.
 *
 * When the Pulumi CLI is killed, this process would keep running. Nobody would read its output or save its result, and
 * it would keep the lock, so that nobody else could continue. It is safe to end in the middle of a step: the next run
 * continues from the journal.
 *
 * It connects to the engine's port to see whether the engine still runs. The engine is not the parent of this process,
 * because there is a shell in between.
 */
import { connect } from "node:net";

const EVERY_MS = 1_000;

/**
 * @param address the engine's, for example `127.0.0.1:40123`
 * @param end ends this process
 */
export function endWithEngine(address: string, end: () => void): void {
  const [host = "", port = ""] = address.split(/:(?=\d+$)/);
  const observe = () => {
    const socket = connect({ host, port: Number(port) }, () => socket.destroy());
    socket.once("error", (error: NodeJS.ErrnoException) => {
      if (error.code === "ECONNREFUSED") end();
    });
    socket.unref();
  };
  setInterval(observe, EVERY_MS).unref();
}
