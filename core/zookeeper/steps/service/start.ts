/** Starts one server. It counts as started when it answers. `joined.ts` checks for a quorum, once all are started. */
import { z } from "zod";
import type { Step } from "../../../engine/step";
import { defineServerStep } from "../definition/define-step";
import type { Server, Ensemble } from "../../server/ensemble";
import { observeStarted } from "../../server/start-server";
import { distribute } from "../seed/distribute";

const params = z.object({
  /** Whether it follows the other ensemble live. */
  follows: z.boolean().optional(),
  /** Whether it starts without the other ensemble's data. */
  ownFiles: z.boolean().optional(),
  /** Whether it has lost its data, and gets it from the members that run. */
  withoutData: z.boolean().optional(),
  /** Whether it runs for other clients, too. Then an undo leaves it running. */
  servesOthers: z.boolean().optional(),
});

export function startStep(
  ensemble: Ensemble,
  { name }: Pick<Server, "name">,
  how: z.output<typeof params> = {},
): Step {
  const server = ensemble.server(name);
  return start.step({ server }, { id: `start ${name}`, params: how, lasting: true });
}

export const start = defineServerStep({
  kind: "zk.start",
  role: "restart",
  params,
  describe: ({ params: { ownFiles, withoutData, servesOthers } }) => ({
    action: ownFiles
      ? "start on its own files"
      : withoutData
        ? "start without data, and sync from the others"
        : "start",
    undo: servesOthers ? undefined : "stop",
  }),
  observe: ({ server }) => observeStarted(server),
  apply: ({ server, params: { follows }, resultIfAny }) =>
    server.start({ follows, suspendsExpiry: follows && resultIfAny(distribute)?.hasExpiring }),
  undo: ({ server }) => server.stop({ disable: true }),
});
