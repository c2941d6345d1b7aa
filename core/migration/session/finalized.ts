/**
 * Handles a finalized migration. Its old hosts may be switched off or reused, so they are never contacted again. Marker
 * files on the target's hosts record the finalization, even if Pulumi's state is lost.
 */
import { z } from "zod";
import { listHostNames } from "../../arguments/hosts";
import {
  defineProblem,
  gatherOrRefuse,
  ifReachable,
  ifWorking,
  Refusal,
  type Problem,
} from "../../engine/errors";
import { advise, restore, UP } from "../../engine/remedy";
import type { Host } from "../../host/contract";
import { FINALIZED_MARKER_FILE } from "../../journal/state-directory";
import { DEFAULT_CLIENT_PORT } from "../../zookeeper/config/args";
import type { RuntimeContext } from "../../zookeeper/steps/definition/runtime";
import { writeFinalizedMark } from "../../zookeeper/steps/finalize/mark-finalized";
import { findMigrationsOnHosts } from "../preflight/found-migrations";
import { checkOperation, FINALIZED } from "../state/allowed-operations";
import { getMigrationId, hasSource, type MigrationArgs, type WrittenMigration } from "../state/args";
import { discoverEnsemble } from "./discover";
import { withRuntime } from "./runtime";

/**
 * Contacts only the target's hosts. A single marker suffices, because writing the markers is the last stage of
 * finalizing.
 * @returns the migration's id, or undefined if the migration is not finalized yet
 * @throws Refusal if the migration is not finalized and `source` is omitted
 */
export async function findFinalizedId(written: WrittenMigration): Promise<string | undefined> {
  const marks = await withTargetRuntime(written, (_, hosts) =>
    gatherOrRefuse(hosts.map((host) => ifReachable(readFinalizedMark(host)))),
  );
  const ids = marks.flatMap((mark) => mark?.id ?? []);
  if (hasSource(written)) {
    if (ids.length === 0 || ids.includes(getMigrationId(written)))
      return ids.find((id) => id === getMigrationId(written));
    // The members may have changed since the migration got its id.
    const target = await discoverEnsemble({ ...written.target, inheritFrom: undefined });
    return ids.find((id) => id === getMigrationId({ ...written, target }));
  }
  if (ids.length > 0) return ids[0];
  const unreachable = listHostNames(written.target.hosts).filter((_, index) => !marks[index]);
  throw new Refusal([sourceStillNeededProblem(unreachable)]);
}

/** Marks the hosts that an interrupted run has missed, or that were rebuilt since. Skips unreachable and broken hosts. */
export async function restoreFinalizedMarks(written: WrittenMigration, id: string): Promise<void> {
  await withTargetRuntime(written, (_, hosts) =>
    gatherOrRefuse(hosts.map((host) => ifWorking(restoreMarkIfMissing(host, id)))),
  );
}

/** Returns the ids of the finalized migrations that the runtime's reachable hosts are marked with. */
export async function readFinalizedIds(runtime: RuntimeContext): Promise<string[]> {
  const marks = await gatherOrRefuse(
    runtime.hostNames.map((name) => ifReachable(readFinalizedMark(runtime.host(name)))),
  );
  return marks.flatMap((mark) => mark?.id ?? []);
}

/** Passes the marker on to new and rebuilt members, so that it outlasts the hosts on which it was written. */
export async function copyFinalizedMarks(runtime: RuntimeContext, names: readonly string[]): Promise<void> {
  const [id] = await readFinalizedIds(runtime);
  if (id !== undefined)
    await gatherOrRefuse(names.map((name) => restoreMarkIfMissing(runtime.host(name), id)));
}

async function restoreMarkIfMissing(host: Host, id: string): Promise<void> {
  if ((await readFinalizedMark(host)).id === undefined) await writeFinalizedMark(host, id);
}

/** Completes the arguments of a finalized migration. Its source has no hosts, so nothing can dial them. */
export async function discoverFinalized(written: WrittenMigration): Promise<MigrationArgs> {
  const [id, target] = await Promise.all([
    findFinalizedId(written),
    discoverEnsemble({ ...written.target, inheritFrom: undefined }),
  ]);
  const source = { hosts: {}, clientPort: DEFAULT_CLIENT_PORT, dataDir: "/" };
  return { ...written, source, target, id: id ?? getMigrationId(written) };
}

/** Refuses a consumer that is added after finalizing, since repointing it would need the old ensemble. */
export async function checkWasRepointed(written: WrittenMigration, consumer: string): Promise<Problem[]> {
  const migrations = await withTargetRuntime(written, (runtime) =>
    findMigrationsOnHosts(runtime, runtime.hostNames),
  );
  const wasRepointed = migrations.some(({ history }) => history.getPlacement(consumer).on === "target");
  return wasRepointed
    ? []
    : checkOperation(FINALIZED, { operation: "add a consumer", where: `consumers.${consumer}` });
}

function withTargetRuntime<T>(
  { target }: WrittenMigration,
  act: (runtime: RuntimeContext, hosts: Host[]) => Promise<T>,
): Promise<T> {
  return withRuntime({ migration: "", hosts: [target.hosts] }, (runtime) =>
    act(
      runtime,
      listHostNames(target.hosts).map((name) => runtime.host(name)),
    ),
  );
}

/** Validate the id strictly, because it comes from an untrusted file and becomes part of a path. */
const markSchema = z.object({ migration: z.string().regex(/^migration-[0-9a-f]{12}$/) });

async function readFinalizedMark(host: Host): Promise<{ readonly id?: string }> {
  const text = String((await host.readFile(FINALIZED_MARKER_FILE)) ?? "");
  try {
    return { id: markSchema.safeParse(JSON.parse(text)).data?.migration };
  } catch {
    return {};
  }
}

const sourceStillNeededProblem = defineProblem("source-still-needed", (unreachable: readonly string[]) => ({
  where: "source",
  message:
    "this argument is missing, but no host of the target shows a finalized " +
    `migration${unreachable.length > 0 ? ` (${unreachable.join(", ")} cannot be reached)` : ""}. ` +
    "The source is needed until pulumi up has finalized the migration.",
  ...advise`Put ${restore("source")} back and run ${UP}. It can be removed afterwards.`,
}));
