/**
 * Ports for the servers of the contract tests. A server takes its port some time after we chose it, and several test
 * files run at once. So each of Jest's workers has its own range, below Linux's ephemeral ports (32768 and up).
 */
import { createServer } from "node:net";

const PORTS_PER_WORKER = 1_000;
const { JEST_WORKER_ID, PULUMI_ZOOKEEPER_LAB = 0 } = process.env;
// Programs outside Jest that run at once have different lab numbers, and use the ranges below Jest's.
let next = JEST_WORKER_ID
  ? 20_000 + PORTS_PER_WORKER * Number(JEST_WORKER_ID)
  : 10_000 + PORTS_PER_WORKER * Number(PULUMI_ZOOKEEPER_LAB);

/** Returns a port that is free now and has not been returned to this test file before. */
export function allocatePort(): Promise<number> {
  const port = next++;
  return new Promise((resolve, reject) => {
    const server = createServer().listen(port, "127.0.0.1", () => server.close(() => resolve(port)));
    server.on("error", (error: NodeJS.ErrnoException) =>
      error.code === "EADDRINUSE" ? resolve(allocatePort()) : reject(error),
    );
  });
}
