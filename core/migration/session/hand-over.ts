/** Passes what a migration has stored on the members of an ensemble on to the members that replace them. */
import { posix } from "node:path";
import { z } from "zod";
import { readDiscovered, writeDiscovered } from "../../journal/discovered";
import { RemoteJournal } from "../../journal/remote-journal";
import type { RuntimeContext } from "../../zookeeper/steps/definition/runtime";
import { findMigrationsOnHosts } from "../preflight/found-migrations";
import { readFinalizedIds } from "./finalized";
import { isMigrationOver } from "./other-migrations";

/**
 * Copies the finished runs and the discovered values of each open migration to the hosts that lack them. The migration's
 * own resource does that too, but an `up` may end before its turn. After a few such replacements, a quorum of the journal
 * would show no migration at all.
 *
 * Call this with the hosts' lock, and before the added members join.
 */
export async function handOverMigrations(runtime: RuntimeContext, added: readonly string[]): Promise<void> {
  const hosts = runtime.hostNames.map((name) => runtime.host(name));
  const members = hosts.filter(({ name }) => !added.includes(name));
  const newcomers = hosts.filter(({ name }) => added.includes(name));
  const finalizedIds = await readFinalizedIds(runtime);
  for (const migration of await findMigrationsOnHosts(runtime, runtime.hostNames)) {
    const id = posix.basename(migration.folder);
    if (isMigrationOver(migration) || finalizedIds.includes(id)) continue;
    // Members without the file vote too, so that root on one host cannot spread its own. The migration validates the values.
    const discovered = await readDiscovered([members], id, z.looseObject({}));
    if (discovered) await writeDiscovered(newcomers, id, discovered);
    const journal = new RemoteJournal(id, hosts);
    await journal.writeMissingLines((await journal.readWithMissingLines()).missed);
  }
}
