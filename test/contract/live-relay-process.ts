/** Runs the relay in its own process, so that a test can kill it at any moment. Its input is JSON on standard input. */
import { text } from "node:stream/consumers";
import type { Connection } from "../../core/host/contract";
import { openHost } from "../../core/host/ssh";
import { Relay } from "../../core/zookeeper/relay/relay";
import { peerAt, type Place } from "./peers";

type Servers = readonly Place[];

export interface RelayInput {
  readonly connection: Connection;
  readonly from: Servers;
  readonly to: Servers;
  /** The zxid of the seed snapshot, in decimal. */
  readonly seed: string;
  readonly knowsContainers: boolean;
}

async function main(): Promise<void> {
  const { connection, from, to, seed, knowsContainers } = JSON.parse(await text(process.stdin)) as RelayInput;
  const host = await openHost("here", { connection });
  const reached = (servers: Servers) => servers.map((place) => peerAt(host, place));
  const relay = await Relay.start({
    from: reached(from).map(({ server }) => server),
    to: reached(to),
    seed: BigInt(seed),
    knowsContainers,
  });
  setInterval(() => console.log(String(relay.progress().position)), 50);
  await relay.ended();
}

main().catch((error: unknown) => {
  console.error(error);
  process.exit(1);
});
