/**
 * Opens what an operation on a migration needs, from the migration's arguments. There are two levels:
 * - {@link withMigrationRuntime} only connects to the hosts, which is enough to read the journal (`read-journal.ts`).
 * - {@link withMigrationSession} also takes the lock, which every change needs, and checks that no other migration has one
 *   of the ensembles (`claim-guard.ts`).
 */
import type { Host } from "../../host/contract";
import { getHostAddress } from "../../zookeeper/config/args";
import type { RuntimeContext } from "../../zookeeper/steps/definition/runtime";
import { DIGESTS_SECRET } from "../../zookeeper/steps/tree/tree-clients";
import { formatDigestLogins, getLostMembers, type MigrationArgs } from "../inputs/args";
import { listHostMaps } from "../inputs/host-maps";
import { getMigrationId } from "../inputs/migration-id";
import { toStepArguments } from "../inputs/step-arguments";
import type { MigrationContext } from "../state/context";
import { listDeferrableHosts } from "../state/deferred-hosts";
import { checkResume, prepareUndo } from "./check-run";
import { ClaimGuard } from "./claim-guard";
import { trackJournal } from "./known-journal";
import { createStepDescriber, isTrustedEntry } from "./match-arguments";
import { getProcessState } from "./process-state";
import type { Caller } from "./progress";
import { listJournalHosts, listSourceJournalHosts } from "./read-journal";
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

function withSessionOnHosts<T>(
  { opened, args, caller }: Pick<SessionOptions, "opened" | "caller"> & { readonly args: MigrationArgs },
  act: (session: MigrationSession) => Promise<T>,
): Promise<T> {
  const guard = new ClaimGuard();
  const beforeChange = (host: Host) => guard.checkBeforeChange(host);
  return withSession({ ...toSessionOptions(args), opened, caller, beforeChange }, async (session) => {
    const history = await session.readHistory();
    // The guard reads through the connections in `opened`, which take no host lock. The session's own runtime would wait
    // for the command of an earlier run, which may hang.
    await guard.checkAtStart(session, { runtime: opened, args, history });
    return act(toMigrationSession(session, args));
  });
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
  // Retired hosts are old hosts that the operator has switched off for good. Like the members that are declared lost, they
  // are never dialed, and only their addresses are kept.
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
    // Steps look these values up by name, so that they stay out of the journal.
    secrets: { [DIGESTS_SECRET]: formatDigestLogins(args) },
    // These values are masked in messages.
    concealed: collectMigrationSecrets(args),
  };
}

function toSessionOptions(args: MigrationArgs): Omit<SessionOptions, "opened" | "caller"> {
  const { abandonedConsumers, active } = args;
  const consumers = args.consumers.map(({ name }) => name);
  return {
    journalHosts: listJournalHosts(args),
    sourceHostCount: listSourceJournalHosts(args).length,
    concealed: collectMigrationSecrets(args),
    // Any host can write to the journal, so its entries and runs are checked against the arguments.
    trust: {
      describe: createStepDescriber(args),
      isTrusted: (entry, begins) => isTrustedEntry(entry, begins, args),
      checkResume: (run) => checkResume(run, args),
      prepareUndo: (run) => prepareUndo(run, args),
    },
    watch: (journal) =>
      trackJournal(journal, {
        journals: getProcessState().journals,
        migration: getMigrationId(args),
        requested: { consumers, abandonedConsumers, active },
        describe: createStepDescriber(args),
      }),
  };
}
