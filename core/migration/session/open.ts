/**
 * Opens what an operation on a migration needs. {@link withMigrationRuntime} only connects to the hosts, which is enough to read
 * the journal. {@link withMigrationSession} also takes the lock, which every change needs.
 */
import { listHostNames } from "../../arguments/hosts";
import { Refusal, type Problem } from "../../engine/errors";
import { reconstructRuns, type Entry } from "../../engine/journal";
import type { Host } from "../../host/contract";
import { listMissingFromQuorum } from "../../journal/quorum";
import { RemoteJournal } from "../../journal/remote-journal";
import { getHostAddress, listMemberNames } from "../../zookeeper/config/args";
import type { RuntimeContext } from "../../zookeeper/steps/definition/runtime";
import { DIGESTS_SECRET } from "../../zookeeper/steps/tree/tree-args";
import {
  formatDigestLogins,
  getLostMembers,
  type MigrationArgs,
  type WrittenMigration,
} from "../inputs/args";
import { listHostMaps } from "../inputs/host-maps";
import { getMigrationId } from "../inputs/migration-id";
import { toStepArguments } from "../inputs/step-arguments";
import { findClaimingMove } from "../ownership/claims";
import { readHostJournals } from "../ownership/found-migrations";
import { observeClaims } from "../ownership/observe-claims";
import type { MigrationContext } from "../state/context";
import { listDeferrableHosts } from "../state/deferred-hosts";
import { readHistory, type History } from "../state/history";
import { checkResume, checkUndo, createStepDescriber, isTrustedEntry } from "./check-run";
import { trackJournal } from "./last-line";
import { readJournal } from "./locked-journal";
import type { Caller } from "./progress";
import { withRuntime, type RuntimeOptions } from "./runtime";
import { collectMigrationSecrets } from "./secrets";
import { withSession, type Session, type SessionOptions } from "./session";

export interface MigrationSession extends Session {
  readonly args: MigrationArgs;
  /** Returns what every decision needs, with the history as it is now. */
  readContext(): Promise<MigrationContext>;
  /** Returns the same session with another goal. The hosts, and the options that the steps see, stay as they are. */
  withArguments(args: MigrationArgs): MigrationSession;
}

export function withMigrationRuntime<T>(
  args: MigrationArgs,
  act: (runtime: RuntimeContext) => Promise<T>,
): Promise<T> {
  return withRuntime(toRuntimeOptions(args), act);
}

/** Another migration has one of the two ensembles. */
export class EnsembleClaimed extends Refusal {
  /** @param hasClaim whether the calling resource still owns a move, which its deletion would have to roll back */
  constructor(
    problems: readonly Problem[],
    readonly hasClaim: boolean,
  ) {
    super(problems);
  }
}

/**
 * The only way to take a migration's lock, so that no command can leave out the check of ownership. A cutover also needs
 * `runOperation`.
 *
 * @throws EnsembleClaimed before `act` is called
 */
export function withMigrationSession<T>(
  args: MigrationArgs,
  caller: Caller,
  act: (session: MigrationSession) => Promise<T>,
): Promise<T> {
  return withMigrationRuntime(args, (opened) => withSessionOnHosts({ opened, args, caller }, act));
}

/** Like {@link withMigrationSession}, on hosts that {@link withMigrationRuntime} has already opened. */
export function withSessionOnHosts<T>(
  { opened, args, caller }: Pick<SessionOptions, "opened" | "caller"> & { readonly args: MigrationArgs },
  act: (session: MigrationSession) => Promise<T>,
): Promise<T> {
  // The session needs its hook before it opens, but the unchecked hosts are known only once it has read the journal. No
  // host is changed in between.
  let uncheckedHosts: UncheckedHosts | undefined;
  const beforeChange = async (host: Host) => uncheckedHosts?.requireUnclaimed(host);
  return withSession({ ...toSessionOptions(args), opened, caller, beforeChange }, async (locked) => {
    const session = toMigrationSession(locked, args);
    // A migration claims its ensembles through its journal, so the other journals on the hosts are read now. That uses
    // `opened` and not the session's runtime, whose reads would wait for an earlier run's command, which may hang.
    const context = { runtime: opened, args, history: await session.readHistory() };
    const claims = await observeClaims(context);
    if (claims.conflicts.length > 0) {
      const isOwner = (await session.findOtherOwner("migration")) === undefined;
      const hasClaim = isOwner && findClaimingMove(context.history) !== undefined;
      throw new EnsembleClaimed(claims.conflicts, hasClaim);
    }
    if (claims.problems.length > 0) throw new Refusal(claims.problems);
    uncheckedHosts = new UncheckedHosts(context, claims.unread);
    return act(session);
  });
}

/**
 * The hosts whose journals could not be read when the session began. Such a host may belong to another migration, and may return
 * in the middle of the session, so the check of ownership is repeated before it is changed.
 */
class UncheckedHosts {
  constructor(
    private readonly context: MigrationContext,
    private names: readonly string[],
  ) {}

  /**
   * Repeats the check of ownership until it has covered this host. `observeClaims` passes over a host that it cannot
   * read, and the host may fail again just after it has answered, so one round may not be enough.
   * @throws Refusal if another migration has claimed an ensemble, or the host's own error if it is still unreadable
   */
  async requireUnclaimed(host: Host): Promise<void> {
    while (this.names.includes(host.name)) {
      await requireJournalsReadable(host);
      const claims = await observeClaims(this.context);
      if (claims.conflicts.length > 0) throw new Refusal(claims.conflicts);
      this.names = this.names.filter((name) => claims.unread.includes(name));
    }
  }
}

/** @throws the host's own error, which says why it cannot be read */
async function requireJournalsReadable(host: Host): Promise<void> {
  await readHostJournals(host);
}

export function toMigrationSession(session: Session, args: MigrationArgs): MigrationSession {
  return {
    ...session,
    args,
    readContext: async () => ({ runtime: session.runtime, args, history: await session.readHistory() }),
    withArguments: (newArgs) => toMigrationSession(session, newArgs),
  };
}

function toRuntimeOptions(args: MigrationArgs): RuntimeOptions {
  const secrets = { [DIGESTS_SECRET]: formatDigestLogins(args) };
  const { source, retiredHosts = [] } = args;
  const remainingHosts = Object.fromEntries(
    Object.entries(source.hosts).filter(([name]) => !retiredHosts.includes(name)),
  );
  const retiredAddresses = Object.fromEntries(
    retiredHosts.map((name) => [name, getHostAddress(source.hosts, name)]),
  );
  return {
    migration: getMigrationId(args),
    hosts: listHostMaps({ ...args, source: { ...source, hosts: remainingHosts } }),
    lost: { ...getLostMembers(args), ...retiredAddresses },
    deferrable: listDeferrableHosts(args),
    addressRecord: args.target.addressRecord,
    args: toStepArguments(args),
    secrets,
    concealed: collectMigrationSecrets(args),
  };
}

function toSessionOptions(args: MigrationArgs): Omit<SessionOptions, "opened" | "caller"> {
  const { abandonedConsumers, active } = args;
  const consumers = args.consumers.map(({ name }) => name);
  return {
    journalHosts: listJournalHosts(args),
    sourceHosts: listSourceJournalHosts(args).length,
    concealed: collectMigrationSecrets(args),
    trust: {
      describe: createStepDescriber(args),
      isTrusted: (entry, begins) => isTrustedEntry(entry, begins, args),
      checkResume: (run) => checkResume(run, args),
      checkUndo: (run) => checkUndo(run, args),
    },
    watch: (journal) =>
      trackJournal(journal, {
        migration: getMigrationId(args),
        consumers,
        abandonedConsumers,
        active,
        describe: createStepDescriber(args),
      }),
  };
}

/**
 * The servers of both ensembles hold the journal and the lock. The source's come first: see `journal/quorum.ts`. Lost
 * members are included, so that quorums from before and after such a declaration overlap.
 */
export function listJournalHosts(args: WrittenMigration): string[] {
  return [...new Set([...listSourceJournalHosts(args), ...listHostNames(args.target.hosts)])];
}

/** Once some old hosts are retired, they and the lost members no longer count (`discovery/retired-source.ts`). */
function listSourceJournalHosts({
  source,
  retiredHosts = [],
}: WrittenMigration & Pick<MigrationArgs, "retiredHosts">): string[] {
  if (retiredHosts.length === 0) return listMemberNames(source);
  return listHostNames(source.hosts).filter((name) => !retiredHosts.includes(name));
}

/** Reads the migration's journal without the lock. */
export function readMigrationEntries(
  runtime: RuntimeContext,
  args: WrittenMigration,
): Promise<readonly Entry[]> {
  return readJournal(runtime, listJournalHosts(args), listSourceJournalHosts(args).length);
}

/**
 * Lists the target's hosts that are unreachable or lack entries of the journal. Returns none if the others are a quorum,
 * which can tell the migration's state without the old hosts.
 */
export async function listStaleTargetHosts(runtime: RuntimeContext, args: MigrationArgs): Promise<string[]> {
  const hosts = listJournalHosts(args).map((name) => runtime.host(name));
  const journal = new RemoteJournal(runtime.migration, hosts, listSourceJournalHosts(args).length);
  const { missed: missingLinesByHost } = await journal.readWithMissingLines((entry, begins) =>
    isTrustedEntry(entry, begins, args),
  );
  const isUpToDate = (name: string) => missingLinesByHost.get(name)?.length === 0;
  return listMissingFromQuorum(listHostNames(args.target.hosts), isUpToDate);
}

/** Reads the migration's history without taking the lock, for read-only operations such as previews. */
export async function readMigrationHistory(runtime: RuntimeContext, args: MigrationArgs): Promise<History> {
  return toHistory(await readMigrationEntries(runtime, args), args);
}

export function toHistory(entries: readonly Entry[], args: MigrationArgs): History {
  return readHistory(reconstructRuns(entries, createStepDescriber(args)));
}
