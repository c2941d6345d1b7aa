/**
 * Waits until the writers that connect directly to ZooKeeper have disconnected. Their connections are the only evidence
 * that the `pause` command has worked, and a writer that stays connected may still write.
 */
import { z } from "zod";
import { ifReachable } from "../../../engine/errors";
import type { Observation, Step } from "../../../engine/step";
import { waitFor } from "../../../engine/wait";
import { connectionsOf } from "../../../host/sockets";
import { nameParam, sideParam, stepDefiner } from "../definition/define-step";
import type { Ensemble, Server } from "../../server/ensemble";
import { mayBeZooKeeper, processesOf } from "../../discovery/process";
import { allPortsOf } from "../../config/client-ports";

interface Writers {
  /** The ensemble that the writers must disconnect from. */
  readonly ensemble: Ensemble;
  readonly consumer: { readonly name: string; readonly writers: { readonly addresses: readonly string[] } };
}

const withWriters = z.object({
  name: z.string(),
  writers: z.object({ addresses: z.array(z.string()).default([]) }).prefault({}),
});

const defineWritersStep = stepDefiner({
  names: z.object({ side: sideParam, consumer: nameParam }),
  name: ({ ensemble, consumer }: Writers) => ({ side: ensemble.side, consumer: consumer.name }),
  host: ({ ensemble }) => ensemble.servers[0]?.name,
  find: ({ side, consumer }, args) => ({
    ensemble: args.ensemble(side),
    consumer: withWriters.parse(args.consumer(consumer)),
  }),
});

export function writersGoneStep(consumer: Writers["consumer"], from: Ensemble): Step {
  return writersGone.step(
    { ensemble: from, consumer },
    { id: `writers of ${consumer.name} gone`, params: {} },
  );
}

export const writersGone = defineWritersStep({
  kind: "zk.awaitWritersDisconnected",
  role: "fence",
  params: z.object({}),
  describe: ({ consumer }) => ({
    action: `no connection left from ${consumer.writers.addresses.join(", ")}`,
  }),
  observe: areGone,
  async apply(context) {
    await waitFor(() => areGone(context), { timeoutMs: 30_000 });
  },
});

async function areGone({ ensemble, consumer }: Writers): Promise<Observation<never>> {
  const { addresses } = consumer.writers;
  // An unreachable host is assumed to have no clients. Other steps fail if the move needs that host.
  const lists = await Promise.all(ensemble.servers.map((server) => ifReachable(peersOf(server))));
  const left = addresses.filter((address) => lists.some((clients) => clients?.includes(address)));
  return {
    done: left.length === 0,
    found: left.length === 0 ? "none is connected" : `still connected after the pause: ${left.join(", ")}`,
  };
}

async function peersOf({ host, endpoint, ensemble }: Server): Promise<string[]> {
  const inContainer = endpoint.containedWith && (await processesOf(endpoint)).find(mayBeZooKeeper)?.pid;
  const connections = await connectionsOf(host, { own: allPortsOf(ensemble) }, inContainer || undefined);
  return connections.map(({ peer }) => peer.address);
}
