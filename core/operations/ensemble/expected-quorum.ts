/**
 * While another process is changing a managed ensemble, `status` must not raise an alarm about servers that are meant to be down. This
 * file reads from the journals which members should have a quorum right now. Changes nothing. The first row that applies decides:
 *
 * | case                                                                                 | result         |
 * | ------------------------------------------------------------------------------------ | -------------- |
 * | the journals cannot be read                                                          | `unknown`      |
 * | no client depends on the ensemble, because of a migration                            | `not expected` |
 * | the ensemble is being installed for the first time, or is being or has been removed  | `not expected` |
 * | the latest change has members that our arguments lack, which may be those that serve | `unknown`      |
 * | otherwise                                                                            | `expected`     |
 */
import { ask, assumeIfUnknown } from "../../engine/ask";
import type { Run } from "../../engine/journal";
import type { Operation } from "../../engine/operation";
import { isAbandonedByRollback } from "../../migration/ownership/abandoned-ensemble";
import { findMigrationsOfEnsemble, type FoundMigration } from "../../migration/ownership/found-migrations";
import type { EnsembleArgs } from "../../zookeeper/config/args";
import type { Ensemble } from "../../zookeeper/server/ensemble";
import type { RuntimeContext } from "../../zookeeper/steps/definition/runtime";
import { stageOlderData } from "../../zookeeper/steps/older-data/stage";
import { hasMovedDataTo } from "./migrated-data";
import { readRuns } from "./read-runs";
import { isFinalized } from "./situation";

type ExpectedQuorum =
  | { readonly kind: "expected"; readonly members: Ensemble }
  | { readonly kind: "not expected" }
  | { readonly kind: "unknown" };

interface EnsembleRole {
  /** Whether the ensemble is the target of a migration that is not finalized. */
  readonly isTarget: boolean;
}

export async function findExpectedQuorum(
  runtime: RuntimeContext,
  args: EnsembleArgs,
  role: EnsembleRole,
): Promise<ExpectedQuorum> {
  const quorum = await ask(readExpectedQuorum(runtime, args, role));
  return assumeIfUnknown(quorum, { kind: "unknown" });
}

async function readExpectedQuorum(
  runtime: RuntimeContext,
  args: EnsembleArgs,
  role: EnsembleRole,
): Promise<ExpectedQuorum> {
  const [runs, hasClients] = await Promise.all([readRuns(runtime), isUsedByClients(runtime, args, role)]);
  if (!hasClients) return { kind: "not expected" };

  const changes = runs.filter(({ plan }) => changesServers(plan.operation));
  const latestChange = changes.at(-1);
  if (!isInstalled(changes) || latestChange?.plan.operation.kind !== "install")
    return { kind: "not expected" };

  const ensemble = runtime.ensemble("target");
  const addresses = latestChange.plan.operation.members ?? ensemble.servers.map(({ address }) => address);
  const knownMembers = ensemble.servers.filter(({ address }) => addresses.includes(address));
  const hasUnknownMembers = knownMembers.length < addresses.length;
  if (hasUnknownMembers && !isStoppingAllMembers(latestChange)) return { kind: "unknown" };
  return { kind: "expected", members: ensemble.selectServers(knownMembers.map(({ name }) => name)) };
}

/** Every round of an installation or of a later change is journaled as `install`, and `pulumi destroy` as `remove`. */
export function changesServers({ kind }: Operation): boolean {
  return kind === "install" || kind === "remove";
}

/** Whether the last change that has succeeded has left an ensemble. */
function isInstalled(changes: readonly Run[]): boolean {
  return changes.findLast(({ outcome }) => outcome === "done")?.plan.operation.kind === "install";
}

/** An unfinished restart on older data stops every member. Members that our arguments lack can then not be serving either. */
function isStoppingAllMembers({ plan, outcome }: Run): boolean {
  return !outcome && stageOlderData.isIn(plan);
}

async function isUsedByClients(
  runtime: RuntimeContext,
  args: EnsembleArgs,
  { isTarget }: EnsembleRole,
): Promise<boolean> {
  const migrations = await findMigrationsOfEnsemble(runtime, args, runtime.hostNames);
  const effects = migrations.map((migration) => classifyMigration(args, migration));
  // An unfinished move stops and starts the servers on purpose.
  if (effects.includes("moving") || effects.includes("led away")) return false;
  if (effects.includes("led here")) return true;

  // No journal shows a move. With `startsWithData`, the servers are first started by the migration that brings their data.
  const getsDataFromMigration = isTarget || args.startsWithData;
  if (!getsDataFromMigration) return true;
  // Such an ensemble is still waiting, unless its migration was finalized so long ago that no present host has that journal.
  return isFinalized(runtime);
}

/** What a migration whose journal is on these hosts has done with the data. */
function classifyMigration(
  args: EnsembleArgs,
  migration: FoundMigration,
): "moving" | "led here" | "led away" | "nothing" {
  const { history } = migration;
  if (history.pendingMove) return "moving";
  if (hasMovedDataTo(args, migration)) return "led here";
  // The target has the data, and by the line above, that target is another ensemble.
  if (history.active === "target") return "led away";
  return isAbandonedByRollback(args, history) ? "led away" : "nothing";
}
