/**
 * The entry to the plans that copy the whole ensemble. Converts the arguments and observed facts into the form that the steps
 * take, and calls `live.ts` or `snapshot.ts`. The *donor* is the server whose files are copied, normally the leader.
 */
import type { ConsumerArgs } from "../../consumers/driver";
import type { Plan } from "../../engine/step";
import { chooseMigrationDonor, type Donor } from "../../zookeeper/observation/donor";
import { listServerNames, type Ensemble } from "../../zookeeper/server/ensemble";
import {
  isLiveMove,
  type EarlierMoveFacts,
  type MoveArgs,
  type MoveFacts,
} from "../../zookeeper/steps/definition/move";
import type { MigrationFacts } from "../preflight/facts";
import type { ClosableSides } from "../preflight/network/closable";
import type { DataMove } from "./data-move";
import { planLiveMove } from "./live";
import { computeSnapshotLeaseSeconds } from "./pause-limit";
import { planSnapshotMove } from "./snapshot";

/** Plans a move in either direction. The route decides, because a live rollback may have fallen back to a snapshot. */
export function planMove(move: MoveArgs, facts: MoveFacts): Plan {
  return isLiveMove(move) ? planLiveMove(move, facts) : planSnapshotMove(move, facts);
}

/**
 * Plans the migration from facts that have passed the checks.
 * @param closable whether a firewall rule can keep clients out of each side
 */
export function planWholeEnsembleMigration(
  move: DataMove,
  { sourceFacts, clients, earlierMoves }: MigrationFacts & { readonly earlierMoves?: EarlierMoveFacts },
  closable: ClosableSides | undefined,
): Plan {
  const { chosen } = chooseMigrationDonor(sourceFacts);
  if (!chosen) throw new Error("a source without a leader should have been refused");
  return planHealthyMove(
    { ...move, clients },
    {
      ...chosen,
      ...earlierMoves,
      leaseSeconds: computeSnapshotLeaseSeconds(move.args, sourceFacts),
      isDestinationClosable: closable?.target,
      isOriginClosable: closable?.source,
    },
  );
}

/** Plans a move without contacting a host, as if the first server were the leader. See `offline.ts`. */
export function planWholeEnsembleOffline(move: DataMove): Plan {
  return planHealthyMove(move, {
    donor: getFirstServerName(move.from),
    donorDescription: "or whichever leads then",
    donorLeads: true,
    leaseSeconds: computeSnapshotLeaseSeconds(move.args),
  });
}

/** Selects what the steps of a move need from its arguments and consumers. */
export function toMoveArgs(move: DataMove): MoveArgs {
  const { route, from, to, args, consumerFence, clients } = move;
  // The clients that the destination's hosts have been forwarding keep their sessions too.
  const hasForwardedClients = route.forwards || to.mayForward;
  const hasOtherClients = args.acceptForeignClients || hasForwardedClients;
  return {
    route,
    from,
    to,
    consumerFence: [...consumerFence.check, ...consumerFence.stop],
    forwardedConsumers: move.forwardedConsumers,
    resumeChecks: move.resumeChecks,
    hasForwardedClients: hasForwardedClients || undefined,
    makeZnodesPersistent: args.makeZnodesPersistent,
    keepsOtherSessions: hasOtherClients,
    consumerAddresses: clients?.consumerAndWriterAddresses,
    writerAddresses: args.consumers.flatMap(({ writers }: ConsumerArgs) => writers?.addresses ?? []),
  };
}

/** Plans a move between two ensembles whose hosts can all be reached. */
function planHealthyMove(
  move: DataMove,
  facts: Donor &
    Pick<MoveFacts, "leaseSeconds" | "isDestinationClosable" | "isOriginClosable"> &
    EarlierMoveFacts,
): Plan {
  return planMove(toMoveArgs(move), {
    ...facts,
    reachableFrom: listServerNames(move.from),
    reachableTo: listServerNames(move.to),
  });
}

function getFirstServerName({ servers: [first] }: Ensemble): string {
  if (!first) throw new Error("an ensemble without servers");
  return first.name;
}
