/**
 * Waits until the writers that connect to ZooKeeper directly have disconnected. Only their connections show whether
 * their `pause` has ended them, and a writer that stays connected may still write.
 */
import { ifReachable } from "../../engine/errors";
import type { Observation, Step } from "../../engine/step";
import { waitFor } from "../../engine/wait";
import type { Work } from "../define-step";
import { defineStep } from "../define-step";
import { clientsOf } from "../../transports/sockets";
import type { Ensemble } from "../side";

interface Args {
  /** Names of the ensemble's servers. */
  readonly servers: readonly string[];
  readonly clientPort: number;
  /** Where the writers connect from. */
  readonly addresses: readonly string[];
}

interface Consumer {
  readonly name: string;
  readonly writers: Pick<Args, "addresses">;
}

export function writersGoneStep({ name, writers: { addresses } }: Consumer, from: Ensemble): Step {
  return writersGone.step({
    id: `writers of ${name} gone`,
    host: from.servers[0]?.name ?? "ops",
    args: { servers: from.servers.map((server) => server.name), clientPort: from.clientPort, addresses },
    says: `no connection left from ${addresses.join(", ")}`,
  });
}

export const writersGone = defineStep<Args>({
  kind: "zk.clientsGone",
  observe: areGone,
  async apply(work) {
    await waitFor(() => areGone(work), { timeoutMs: 30_000 });
  },
});

async function areGone({ world, args }: Work<Args>): Promise<Observation<never>> {
  const { servers, clientPort: port, addresses } = args;
  // A host that is gone serves nobody. If it must not be gone, other steps find out.
  const lists = await Promise.all(
    servers.map((name) => ifReachable(clientsOf({ host: world.host(name), port }))),
  );
  const left = addresses.filter((address) => lists.some((clients) => clients?.includes(address)));
  return {
    done: left.length === 0,
    found: left.length === 0 ? "none is connected" : `still connected after the pause: ${left.join(", ")}`,
  };
}
