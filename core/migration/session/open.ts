/** Opens what an operation on a migration needs: its hosts, its lock and its journal. */
import { namesOf } from "../../arguments/hosts";
import type { Entry, JournalStore } from "../../engine/journal";
import { runsOf } from "../../engine/journal";
import type { RuntimeContext } from "../../zookeeper/steps/definition/runtime";
import type { MigrationArgs, WrittenMigration } from "../state/args";
import { argumentsOf, digestsOf, hostMapsOf, migrationId } from "../state/args";
import type { History } from "../state/history";
import { readHistory } from "../state/history";
import { checkResume, checkUndo, describeWith, isTrusted } from "./check-run";
import type { Caller } from "./progress";
import type { Session, Trust } from "./session";
import { readJournal, withSession } from "./session";
import { remembered } from "./status";
import { withRuntime } from "./runtime";
import { collectMigrationSecrets } from "./secrets";
import { DIGESTS } from "../../zookeeper/steps/tree/tree-args";

export function withMigrationRuntime<T>(
  args: MigrationArgs,
  act: (runtime: RuntimeContext) => Promise<T>,
): Promise<T> {
  const secrets = { [DIGESTS]: digestsOf(args) };
  return withRuntime(
    {
      migration: migrationId(args),
      hosts: hostMapsOf(args),
      args: argumentsOf(args),
      secrets,
      concealed: collectMigrationSecrets(args),
    },
    act,
  );
}

/** The servers of both ensembles hold the journal and the lock. The source's come first: see `journal/quorum.ts`. */
export function journalHostsOf(args: WrittenMigration): string[] {
  return [...new Set([...namesOf(args.source.hosts), ...namesOf(args.target.hosts)])];
}

/** Reads the migration's journal without the lock. */
export function readEntries(runtime: RuntimeContext, args: WrittenMigration): Promise<readonly Entry[]> {
  return readJournal(runtime, journalHostsOf(args), namesOf(args.source.hosts).length);
}

/** Reads the migration's history without taking the lock, for read-only operations such as previews. */
export async function readMigration(runtime: RuntimeContext, args: MigrationArgs): Promise<History> {
  return historyOf(await readEntries(runtime, args), args);
}

export function historyOf(entries: readonly Entry[], args: MigrationArgs): History {
  return readHistory(runsOf(entries, describeWith(args)));
}

/** Opens a session with the lock, see {@link withSession}. */
export function withMigrationSession<T>(
  args: MigrationArgs,
  caller: Caller,
  act: (session: Session) => Promise<T>,
): Promise<T> {
  const { acceptDataLoss } = args;
  const consumers = args.consumers.map(({ name }) => name);
  const watch = (journal: JournalStore) =>
    remembered(journal, { migration: migrationId(args), consumers, active: args.active });
  const trust: Trust = {
    describe: describeWith(args),
    isTrusted: (entry, begins) => isTrusted(entry, begins, args),
    checkResume: (run) => checkResume(run, args),
    checkUndo: (run) => checkUndo(run, args),
  };
  const hosts = { journalHosts: journalHostsOf(args), sourceHosts: namesOf(args.source.hosts).length };
  return withMigrationRuntime(args, (opened) =>
    withSession(
      { opened, ...hosts, caller, concealed: collectMigrationSecrets(args), trust, watch, acceptDataLoss },
      act,
    ),
  );
}
