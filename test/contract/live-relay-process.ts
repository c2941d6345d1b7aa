/** Runs the relay in its own process, so that a test can kill it at any moment. Its input is JSON on standard input. */
import { text } from "node:stream/consumers";
import type { Connection } from "../../core/host/contract";
import { openHost } from "../../core/host/ssh";
import { Relay } from "../../core/zookeeper/relay/relay";
import { createPeer, type PeerAddress } from "./peers";

type Servers = readonly PeerAddress[];

export interface RelayInput {
  readonly connection: Connection;
  readonly from: Servers;
  readonly to: Servers;
  /** The zxid of the seed snapshot, in decimal. */
  readonly seed: string;
  readonly supportsContainers: boolean;
}

async function main(): Promise<void> {
  const { connection, from, to, seed, supportsContainers } = JSON.parse(
    await text(process.stdin),
  ) as RelayInput;
  const host = await openHost("here", { connection });
  const toPeers = (servers: Servers) => servers.map((place) => createPeer(host, place));
  const relay = await Relay.start({
    from: toPeers(from).map(({ server }) => server),
    to: toPeers(to),
    seed: BigInt(seed),
    supportsContainers,
  });
  setInterval(() => console.log(String(relay.progress().position)), 50);
  await relay.waitUntilEnded();
}

main().catch((error: unknown) => {
  console.error(error);
  process.exit(1);
});
