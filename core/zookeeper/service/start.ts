/** Starts one server. It counts as started when it answers. `joined.ts` checks for a quorum, once all are started. */
import { z } from "zod";
import type { Step } from "../../engine/step";
import { defineServerStep } from "../define-step";
import type { HostAccess } from "../../transports/contract";
import { formatAnswer, runs } from "../ask";
import { disableServer } from "../disable";
import { ensembleFrom } from "../ensemble-of";
import type { Server, Side } from "../side";
import type { Service } from "./service";
import { stopServer } from "./stop-server";

const params = z.object({
  /** Whether it follows the other ensemble live. */
  follows: z.boolean().optional(),
  /** Whether it starts without the other ensemble's data. */
  ownFiles: z.boolean().optional(),
  /** Whether it runs for other clients, too. Then an undo leaves it running. */
  servesOthers: z.boolean().optional(),
});

export function startStep(side: Side, { name }: Server, how: z.output<typeof params> = {}): Step {
  const server = ensembleFrom(side).server(name);
  return start.step({ server }, { id: `start ${name}`, params: how, lasting: true });
}

export const start = defineServerStep({
  kind: "zk.start",
  role: "restart",
  params,
  describe: ({ params: { ownFiles, servesOthers } }) => ({
    action: ownFiles ? "start on its own files" : "start",
    undo: servesOthers ? undefined : "stop",
  }),
  async observe({ server }) {
    const answer = await server.status();
    return { done: runs({ answer }), found: formatAnswer(answer) };
  },
  apply: ({ server, params: { follows } }) => server.start({ follows }),
  undo: ({ server }) => server.stop({ disable: true }),
});

/** In this order, so that no supervisor starts the server again. */
export async function disableAndStop(
  host: HostAccess,
  server: Service & { readonly alone?: boolean },
): Promise<void> {
  await disableServer(host, { ...server, alone: server.alone ?? false });
  await stopServer(host, server);
}
