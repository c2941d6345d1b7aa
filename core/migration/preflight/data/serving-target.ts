/**
 * Narrows the target to the servers that serve clients. A check that reads the target's znodes connects as a client,
 * and must not fail only because one server is down.
 */
import { hasLeader } from "../../../zookeeper/protocol/srvr";
import { listServerNames, type Ensemble } from "../../../zookeeper/server/ensemble";
import { openNamespace } from "../../../zookeeper/steps/tree/tree-clients";
import type { Namespace } from "../../../zookeeper/tree/namespace";
import { findNonServingServerNames, omitServers } from "../../inputs/sides";
import type { MigrationContext } from "../../state/context";
import type { ObservedMigration } from "../facts";

/** Asks the servers now, and returns a view of the target with those that serve, which may be none. */
export async function selectServingTarget({ runtime }: Pick<MigrationContext, "runtime">): Promise<Ensemble> {
  const target = runtime.ensemble("target");
  return target.selectServers(listServerNames({ servers: (await target.status()).filter(hasLeader) }));
}

/** Returns a client's view of the target's tree, through the servers that were serving when it was observed. */
export function openServingTarget(
  { runtime, target, targetFacts }: ObservedMigration,
  roots?: readonly string[],
): Namespace {
  return openNamespace(runtime, omitServers(target, findNonServingServerNames(targetFacts)), roots);
}
