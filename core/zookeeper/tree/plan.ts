/**
 * Plans the move of parts of a tree over the wire. If a consumer rebuilds its own data, nothing is copied. Both
 * ensembles keep serving other clients.
 *
 * Order: both serve → save the destination's old content as a dump → copy the bulk while the consumers work → they stop
 * → copy the difference, read both sides again and verify that they are equal. The bulk copy makes the pause short. Only what is
 * copied after the stop counts.
 *
 * The rollback is the same plan with the sides swapped. Pure.
 */
import type { Move } from "../../engine/operation";
import type { Plan, Stage, Step } from "../../engine/step";
import { namesIn } from "../ensemble";
import { ensembleFrom } from "../ensemble-of";
import { joinedStep } from "../service/joined";
import { formatServers, type Server, type Side } from "../side";
import { copyBulkStep } from "./copy-bulk";
import { verifyCopyStep } from "./verify-copy";
import { backUpDataStep } from "./back-up-data";

export interface TreeMoveArgs {
  readonly operation: Move;
  readonly origin: Side;
  readonly destination: Side;
  /** Names of servers that do not serve while a quorum does. The move works without them. @default none */
  readonly silent?: ReadonlySet<string>;
  /** Paths on the servers, without any chroot. Empty if a consumer rebuilds what it needs. */
  readonly roots: readonly string[];
  /** Left out on both sides, with everything below, for example where clients queue for a lock. */
  readonly excluded: readonly string[];
  /** Steps of the consumers: what must hold before anything is copied, and what stops them. */
  readonly fence: { readonly check: readonly Stage[]; readonly stop: readonly Stage[] };
}

export function planTreeMove(whole: TreeMoveArgs): Plan {
  const serves = ({ name }: Server) => !whole.silent?.has(name);
  const serving = (side: Side) => ensembleFrom(side).only(namesIn({ servers: side.servers.filter(serves) }));
  const { roots, excluded, fence, operation } = whole;
  const [origin, destination] = [serving(whole.origin), serving(whole.destination)];
  const part = { from: origin, to: destination, roots, excluded };
  const copies = roots.length > 0;
  const via = destination.servers[0];
  if (!via) throw new Error("an ensemble without servers");
  const when = (steps: readonly Step[]): readonly Step[] => (copies ? steps : []);
  const stages: Stage[] = [
    { phase: "prepare", steps: [joinedStep(destination, via, 60_000)] },
    ...fence.check,
    { phase: "prepare", steps: when([backUpDataStep(part)]) },
    { phase: "prepare", steps: when([copyBulkStep(part)]) },
    ...fence.stop,
    { phase: "copy", steps: when([verifyCopyStep(part)]) },
  ];
  const asked = [...(copies ? whole.origin.servers : []), ...whole.destination.servers];
  const servers = asked.filter((server) => !serves(server));
  const without = servers.length === 0 ? "" : `, without ${formatServers({ servers })}, not serving`;
  const what = copies ? `copy ${roots.join(", ")}` : "move no data";
  return {
    title: `${what} from ${formatServers(copies ? origin : whole.origin)} to ${formatServers(destination)}${without}`,
    operation,
    stages: stages.filter(({ steps }) => steps.length > 0),
  };
}
