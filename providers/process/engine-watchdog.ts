/**
 * Exits this process when Pulumi's engine has exited.
 *
 * If the Pulumi CLI is killed, the provider would otherwise keep running and hold the lock, with nothing to read its
 * output or save its result. Exiting in the middle of a step is safe, because the next run resumes from the journal.
 *
 * The engine is detected by connecting to its port. It is not the parent process, because a shell runs in between.
 */
import { connect } from "node:net";

const POLL_INTERVAL_MS = 1_000;

/**
 * @param address the engine's address, for example `127.0.0.1:40123`
 * @param onExit called once the engine no longer accepts connections
 */
export function watchForEngineExit(address: string, onExit: () => void): void {
  const [host = "", port = ""] = address.split(/:(?=\d+$)/);
  const probeEngine = () => {
    const socket = connect({ host, port: Number(port) }, () => socket.destroy());
    socket.once("error", (error: NodeJS.ErrnoException) => {
      if (error.code === "ECONNREFUSED") onExit();
    });
    socket.unref();
  };
  setInterval(probeEngine, POLL_INTERVAL_MS).unref();
}
