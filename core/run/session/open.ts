/** Opens what an operation on a migration needs: its hosts, its lock and its journal. */
import { namesOf } from "../../arguments/hosts";
import type { Entry, JournalStore, Run } from "../../engine/journal";
import { runsOf } from "../../engine/journal";
import type { Hosts, World } from "../../transports/contract";
import { kindOf } from "../consumers/consumer-kinds";
import { corrected } from "../migration/decide/corrected";
import type { MigrationDesired } from "../migration/desired";
import { migrationId } from "../migration/desired";
import type { History } from "../migration/decide/history";
import { readHistory } from "../migration/decide/history";
import type { Caller } from "./progress";
import type { Session } from "./session";
import { readJournal, withSession } from "./session";
import { remembered } from "./standing";
import { withWorld } from "./world";

export function withMigrationWorld<T>(
  desired: MigrationDesired,
  act: (world: World) => Promise<T>,
): Promise<T> {
  const secrets = Object.fromEntries(
    desired.consumers.flatMap((one) => Object.entries(kindOf(one).secretsOf(one))),
  );
  return withWorld({ migration: migrationId(desired), hosts: hostMapsOf(desired), secrets }, act);
}

/** The hosts of both sides and of every consumer. */
export function hostMapsOf(desired: MigrationDesired): Hosts[] {
  const ofConsumers = desired.consumers.map((one) => kindOf(one).hostsOf(one));
  return [desired.source.hosts, desired.target.hosts, ...ofConsumers];
}

/** The servers of both sides have the journal and the lock. Those of the source come first, see `journal/quorum.ts`. */
export function journalHostsOf(desired: MigrationDesired): string[] {
  return [...new Set([...namesOf(desired.source.hosts), ...namesOf(desired.target.hosts)])];
}

/** What has happened to the migration so far. Takes no lock: this is for previews, which change nothing. */
export async function readMigration(world: World, desired: MigrationDesired): Promise<History> {
  return historyOf(await readJournal(world, journalHostsOf(desired)), desired);
}

export function historyOf(entries: readonly Entry[], desired: MigrationDesired): History {
  return readHistory(runsOf(entries).map((run) => corrected(run, desired)));
}

/** Opens a session with the lock, see {@link withSession}. */
export function withMigrationSession<T>(
  desired: MigrationDesired,
  caller: Caller,
  act: (session: Session) => Promise<T>,
): Promise<T> {
  const correct = (run: Run) => corrected(run, desired);
  const consumers = desired.consumers.map(({ name }) => name);
  const watch = (journal: JournalStore) =>
    remembered(journal, { migration: migrationId(desired), consumers });
  return withMigrationWorld(desired, (opened) =>
    withSession({ opened, journalHosts: journalHostsOf(desired), caller, correct, watch }, act),
  );
}
