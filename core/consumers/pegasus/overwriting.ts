/** A move by copy must not overwrite what a meta server wrote on the other ensemble after the last move. */
import type { FenceDirection } from "../driver";
import { Refusal } from "../../engine/errors";
import type { World } from "../../transports/contract";
import { hostsListOf } from "./config";
import { findMetasOn, joinedEnsemble, type ForbiddenEnsemble } from "./joined-ensemble";
import type { Pegasus } from "./observe";
import type { MetaPort } from "./running";

/** What the steps before a copy need to know. */
export interface Overwriting {
  /** The servers that we copy from. */
  readonly from: string;
  /** The ensemble that the copy overwrites. Absent if nothing is overwritten, or if the user accepts the loss. */
  readonly over?: ForbiddenEnsemble;
}

export function overwritingOf({ desired, facts }: Pegasus, direction: FenceDirection): Overwriting {
  const copiesOver = direction.toServes && desired.method === "copy" && !desired.acceptLost;
  return {
    from: hostsListOf(direction.from),
    over: copiesOver
      ? { consumer: desired.name, since: facts.fencedBy, ...joinedEnsemble(desired, direction) }
      : undefined,
  };
}

/** Call it before metas are recorded, stopped or copied. @throws Refusal that names the metas that wrote there */
export async function refuseOverwriting(
  world: World,
  { over, from }: Overwriting,
  metas: readonly MetaPort[],
): Promise<void> {
  if (!over) return;
  const running = await findMetasOn(world, metas, over);
  if (running.length === 0) return;
  throw new Refusal([
    {
      where: running.join(", "),
      found: `a meta server that was started on ${over.servers}, which this move copies over`,
      expected: `none there: what it wrote is not on ${from}`,
      fix:
        "Run pulumi up once with active as it was before: that also copies what it wrote. Then move again. If it wrote nothing " +
        "important, acceptLost: true copies over it; a dump of it is kept.",
    },
  ]);
}
