/**
 * Ports for the servers of the contract tests. A server takes its port some time after we chose it, and several test
 * files run at once. So each of Jest's workers has its own ports, below those that Linux hands out (32768 and up).
 */
import { createServer } from "node:net";

const PORTS_OF_A_WORKER = 1_000;
let next = 20_000 + PORTS_OF_A_WORKER * Number(process.env.JEST_WORKER_ID ?? 0);

/** A port that is free now, and that this test file has not got before. */
export function freePort(): Promise<number> {
  const port = next++;
  return new Promise((resolve, reject) => {
    const server = createServer().listen(port, "127.0.0.1", () => server.close(() => resolve(port)));
    server.on("error", (error: NodeJS.ErrnoException) =>
      error.code === "EADDRINUSE" ? resolve(freePort()) : reject(error),
    );
  });
}
