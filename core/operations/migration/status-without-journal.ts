/** What `pulumi-zookeeper status` shows if the migration's journal cannot be read: only what the servers answer. Changes nothing. */
import type { ActiveSide } from "../../engine/operation";
import type { MigrationArgs } from "../../migration/inputs/args";
import { withMigrationRuntime } from "../../migration/session/open";
import { withShortConnectTimeouts } from "../../migration/session/short-timeouts";
import { formatModes } from "../../migration/verification/verification";
import { observeServer } from "../../zookeeper/observation/client-access";
import { BUILT_IN_ZNODE_COUNT } from "../../zookeeper/observation/server-znodes";
import { combineServing, verifyServing, type Serving } from "../../zookeeper/observation/verify-serving";
import type { ServerStatus } from "../../zookeeper/server/ensemble";
import type { RuntimeContext } from "../../zookeeper/steps/definition/runtime";
import type { MigrationStatus } from "./status/result";

export function observeWithoutJournal(
  args: MigrationArgs,
): Promise<Pick<MigrationStatus, "serving" | "servers">> {
  return withMigrationRuntime(withShortConnectTimeouts(args), async (runtime) => {
    // Only the journal could tell whether one side forwards its addresses to the other, so that is assumed.
    if (!args.finalized) runtime.expectForwarding();
    const sides = await Promise.all(listContactedSides(args).map((side) => observeSide(runtime, side)));
    return {
      serving: combineServing(...sides.map(({ serving }) => serving)),
      servers: Object.fromEntries(sides.map(({ side, servers }) => [side, formatModes(servers)])),
    };
  });
}

/** `status` never contacts the source of a finalized migration, whose hosts may be gone. */
export function listContactedSides({ finalized }: MigrationArgs): ActiveSide[] {
  return finalized ? ["target"] : ["source", "target"];
}

/**
 * A side that answers at its addresses may only be forwarding them, or may be a target that is still empty. So it counts as serving
 * only if one of its servers, asked on its own host, has znodes.
 */
async function observeSide(runtime: RuntimeContext, side: ActiveSide) {
  const ensemble = runtime.ensemble(side);
  const [atAddresses, servers] = await Promise.all([
    verifyServing(ensemble),
    Promise.all(ensemble.servers.map(observeServer)),
  ]);
  const serving = atAddresses.serving === side ? judgeByZnodeCounts(side, servers) : atAddresses.serving;
  return { side, servers, serving };
}

function judgeByZnodeCounts(side: ActiveSide, servers: readonly ServerStatus[]): Serving {
  const servingAnswers = servers.map(({ answer }) => answer).filter((answer) => answer?.kind === "serving");
  if (servingAnswers.length === 0) return "unknown";
  return servingAnswers.some(({ nodeCount }) => nodeCount > BUILT_IN_ZNODE_COUNT) ? side : "neither";
}
