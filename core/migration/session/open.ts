/** Opens what an operation on a migration needs: its hosts, its lock and its journal. */
import { namesOf } from "../../arguments/hosts";
import type { Entry, JournalStore } from "../../engine/journal";
import { runsOf } from "../../engine/journal";
import { secretsIn } from "../../report/conceal";
import type { RuntimeContext } from "../../zookeeper/runtime";
import type { MigrationArgs } from "../args";
import { argumentsOf, digestsOf, hostMapsOf, migrationId } from "../args";
import type { History } from "../history";
import { readHistory } from "../history";
import { checkResume, checkUndo, describeWith, isTrusted } from "../decide/check-run";
import type { Caller } from "./progress";
import type { Session, Trust } from "./session";
import { readJournal, withSession } from "./session";
import { remembered } from "./status";
import { withRuntime } from "./runtime";
import { DIGESTS } from "../../zookeeper/tree";

export function withMigrationRuntime<T>(
  desired: MigrationArgs,
  act: (runtime: RuntimeContext) => Promise<T>,
): Promise<T> {
  const secrets = { [DIGESTS]: digestsOf(desired) };
  return withRuntime(
    {
      migration: migrationId(desired),
      hosts: hostMapsOf(desired),
      args: argumentsOf(desired),
      secrets,
      concealed: secretsIn(desired),
    },
    act,
  );
}

/** The servers of both sides have the journal and the lock. Those of the source come first, see `journal/quorum.ts`. */
export function journalHostsOf(desired: MigrationArgs): string[] {
  return [...new Set([...namesOf(desired.source.hosts), ...namesOf(desired.target.hosts)])];
}

/** Reads the migration's journal without the lock. */
export function readEntries(runtime: RuntimeContext, desired: MigrationArgs): Promise<readonly Entry[]> {
  return readJournal(runtime, journalHostsOf(desired), namesOf(desired.source.hosts).length);
}

/** What has happened to the migration so far. Takes no lock: this is for previews, which change nothing. */
export async function readMigration(runtime: RuntimeContext, desired: MigrationArgs): Promise<History> {
  return historyOf(await readEntries(runtime, desired), desired);
}

export function historyOf(entries: readonly Entry[], desired: MigrationArgs): History {
  return readHistory(runsOf(entries, describeWith(desired)));
}

/** Opens a session with the lock, see {@link withSession}. */
export function withMigrationSession<T>(
  desired: MigrationArgs,
  caller: Caller,
  act: (session: Session) => Promise<T>,
): Promise<T> {
  const { acceptDataLoss } = desired;
  const consumers = desired.consumers.map(({ name }) => name);
  const watch = (journal: JournalStore) =>
    remembered(journal, { migration: migrationId(desired), consumers, active: desired.active });
  const trust: Trust = {
    describe: describeWith(desired),
    isTrusted: (entry, begins) => isTrusted(entry, begins, desired),
    checkResume: (run) => checkResume(run, desired),
    checkUndo: (run) => checkUndo(run, desired),
  };
  const hosts = { journalHosts: journalHostsOf(desired), sourceHosts: namesOf(desired.source.hosts).length };
  return withMigrationRuntime(desired, (opened) =>
    withSession(
      { opened, ...hosts, caller, concealed: secretsIn(desired), trust, watch, acceptDataLoss },
      act,
    ),
  );
}
