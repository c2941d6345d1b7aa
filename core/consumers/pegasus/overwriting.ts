/**
 * Prevents the copy of Pegasus's metadata from overwriting what a meta server has written to the destination since the
 * last move, for example after a reboot has started it there. Each step that leads up to the copy has
 * `overwritingParams`, and calls `refuseOverwriting`.
 */
import { z } from "zod";
import { Refusal } from "../../engine/errors";
import { movesWholeEnsemble } from "../../engine/route";
import { nameParam } from "../../zookeeper/steps/definition/define-step";
import type { ConsumerStepContext } from "../define-step";
import type { PegasusArgs } from "./args";
import type { PegasusMove } from "./facts";
import { findMetasOnDestination } from "./locate-metas";
import { isRolling } from "./method";
import { toRepointing } from "./repointing";
import type { MetaPort } from "./running-metas";

/** The params of the steps that check for overwriting before a copy. */
export const overwritingParams = z.object({
  /** Whether the check applies. False if nothing is overwritten, or if the user accepts the loss. */
  copiesOver: z.boolean(),
  /** The id of the move that stopped the metas; absent if they are not fenced. */
  since: nameParam.optional(),
});
type Overwriting = z.output<typeof overwritingParams>;

export function toOverwritingParams(move: PegasusMove): Overwriting {
  const { consumer, facts, route } = move;
  // A rolling restart copies nothing, and in a repair the metas are expected to run on the destination.
  const copies = !movesWholeEnsemble(route) && consumer.method !== "recover" && !isRolling(move);
  return { copiesOver: copies && !consumer.allowIncompleteMetadata, since: facts.fencedBy };
}

/**
 * Call this before the metas are recorded, stopped or copied.
 * @throws Refusal that names the metas that have used the destination
 */
export async function refuseOverwriting(
  context: ConsumerStepContext<PegasusArgs, Overwriting>,
  metas: readonly MetaPort[],
): Promise<void> {
  const { runtime, consumer, from, to } = context;
  const { copiesOver, since } = context.params;
  if (!copiesOver) return;
  const metasOnDestination = await findMetasOnDestination(runtime, metas, {
    repointing: toRepointing(context),
    consumer: consumer.name,
    fencedBy: since,
  });
  if (metasOnDestination.length === 0) return;
  throw new Refusal([
    {
      code: "pegasus-meta-would-be-overwritten",
      where: metasOnDestination.join(", "),
      message:
        `a Pegasus meta server has run against the ensemble ${to.connectString}, and may have written metadata there. ` +
        `This move would overwrite that with the metadata of ${from.connectString}.`,
      fix:
        `You need not stop the meta server. To keep what it wrote, set active as it was before (active: ${from.side}) and run pulumi up, ` +
        `which copies it. Then set active: ${to.side} and run pulumi up again. If it wrote nothing important, set allowIncompleteMetadata: true on ` +
        `the consumer ${consumer.name} instead: its writes are then overwritten, and a dump of them is kept.`,
    },
  ]);
}
