/**
 * A session takes the lock, lets an operation read and write the journal, and always releases the lock.
 *
 * Pulumi may work on several resources concurrently. Operations in this process queue up, and operations from another
 * process are refused.
 */
import { randomBytes } from "node:crypto";
import { isDeepStrictEqual } from "node:util";
import type { Execution } from "../../engine/execution";
import type { Progress } from "../../engine/progress";
import { execute } from "../../engine/execute";
import { undoRun } from "../../engine/undo";
import { inOrder } from "../../engine/in-order";
import type { Entry, JournalStore, Run } from "../../engine/journal";
import { Journal, ownedBy, ownerOf, runsOf, formatRun } from "../../engine/journal";
import { fingerprint } from "../../engine/plan-text";
import type { Plan, Step } from "../../engine/step";
import type { Describe } from "../../engine/stored-plan";
import { toStored } from "../../engine/stored-plan";
import type { IsTrusted } from "../../journal/copied";
import { TRUSTS_NO_PLAN } from "../../journal/copied";
import type { Lock } from "../../journal/lock";
import { lockHosts } from "../../journal/lock";
import { readOnce } from "../../journal/read-once";
import { RemoteJournal } from "../../journal/remote-journal";
import type { RuntimeContext } from "../../zookeeper/steps/definition/runtime";
import { concealedJournal, concealedProgress } from "./concealed";
import { crashPoint } from "./crash-point";
import { handlersFor } from "./handlers";
import { otherOwner } from "./owner";
import type { Caller } from "./progress";
import { inTurn, ownerName } from "./runtime";

export interface Session {
  /** The hosts, for the commands of this session. */
  readonly runtime: RuntimeContext;
  readonly progress: Progress;
  /** Reads all runs from the journal, oldest first. */
  runs(): Promise<Run[]>;
  /** Executes a new plan, optionally only up to a given phase. */
  run(plan: Plan, part?: Part): Promise<Run>;
  /**
   * Resumes an interrupted run.
   * @throws Refusal if the run does not match the arguments
   */
  resume(run: Run, part?: Part): Promise<Run>;
  /**
   * Undoes a run, finished or not.
   * @throws Refusal if the run does not match the arguments
   */
  undoRun(run: Run): Promise<void>;
  /** Makes the calling resource the owner, see owner.ts. */
  own(what: string): Promise<void>;
  /** Returns the owner's URN, unless the calling resource is the owner. */
  otherOwner(what: string): Promise<string | undefined>;
  /** Aborted when the lock is lost and another run may have begun. The session can then make no more changes. */
  readonly lost: AbortSignal;
}

export type Part = Pick<Execution<RuntimeContext>, "before">;

export interface SessionOptions {
  /** The opened hosts. The operation must use {@link Session.runtime} instead. */
  readonly opened: RuntimeContext;
  /** Names of the hosts that have the journal and the lock. */
  readonly journalHosts: readonly string[];
  /** How many of the journal hosts belong to the source, see `journal/quorum.ts`. @default all */
  readonly sourceHosts?: number;
  readonly caller: Caller;
  /** Secrets to mask in the journal and the progress output. @default none */
  readonly concealed?: readonly string[];
  /** @default no run of another session is resumed or undone */
  readonly trust?: Trust;
  /** See {@link Execution.acceptDataLoss}. */
  readonly acceptDataLoss?: boolean;
  /** Wraps the journal store to observe reads and writes. @default not wrapped */
  readonly watch?: (journal: JournalStore) => JournalStore;
}

/** Validates runs that were read from the hosts. See `session/check-run.ts`. */
export interface Trust {
  readonly describe?: Describe;
  readonly isTrusted: IsTrusted;
  checkResume(run: Run): void;
  checkUndo(run: Run): { readonly run: Run; readonly skipped: readonly Step[] };
}

const NO_TRUST: Trust = { isTrusted: TRUSTS_NO_PLAN, checkResume: never, checkUndo: never };

function never({ id }: Run): never {
  throw new Error(`run ${id} is from the journal, and this session has no arguments to check it with`);
}

export async function withSession<T>(
  options: SessionOptions,
  act: (session: Session) => Promise<T>,
): Promise<T> {
  const { opened, journalHosts, sourceHosts, acceptDataLoss, concealed = [] } = options;
  const caller = concealedProgress(options.caller, concealed);
  const { trust = NO_TRUST, watch = (journal: JournalStore) => journal } = options;
  const hosts = journalHosts.map((name) => opened.host(name));
  return alone(async () => {
    const owner = ownerName();
    const lock = await lockHosts(hosts, owner, { yields: caller.yields, sourceHosts });
    try {
      const runtime = inTurn(opened, owner, caller);
      const remote = new RemoteJournal(runtime.migration, hosts, sourceHosts);
      // The session keeps its own entries unmasked in memory. Only the copy on the hosts is masked.
      const store = watch(readOnce(concealedJournal(guarded(remote, lock, trust), concealed)));
      return await act(
        openSession({ runtime, caller, store, owner, trust, acceptDataLoss, lost: lock.lost }),
      );
    } finally {
      await lock.release();
    }
  });
}

/** Reads the journal without the lock: for previews, which change nothing. */
export async function readJournal(
  runtime: RuntimeContext,
  journalHosts: readonly string[],
  sourceHosts?: number,
): Promise<readonly Entry[]> {
  const hosts = journalHosts.map((name) => runtime.host(name));
  return new RemoteJournal(runtime.migration, hosts, sourceHosts).read();
}

/**
 * Writes to the journal only while the lock is held. Every step is recorded before it begins, so a run that has lost
 * the lock stops at its next step.
 *
 * Reading also copies missing entries to the hosts that lack them, because a killed run may have written its last entry
 * to a single host, which may be down at the next read.
 */
function guarded(journal: RemoteJournal, lock: Lock, { isTrusted }: Trust): JournalStore {
  const write = async (act: () => Promise<void>) => {
    lock.lost.throwIfAborted();
    crashPoint();
    await act();
    crashPoint();
  };
  return {
    append: (entries) => write(() => journal.append(entries)),
    async read() {
      const { entries, missed } = await journal.readCounted(isTrusted);
      const isLacking = [...missed.values()].some((lines) => lines.length > 0);
      if (isLacking) await write(() => journal.spread(missed));
      return entries;
    },
  };
}

function openSession({
  runtime,
  caller,
  store,
  owner,
  trust,
  acceptDataLoss,
  lost,
}: {
  readonly runtime: RuntimeContext;
  readonly caller: Caller;
  readonly store: JournalStore;
  readonly owner: string;
  readonly trust: Trust;
  readonly acceptDataLoss: boolean | undefined;
  readonly lost: AbortSignal;
}): Session {
  const progress = caller;
  const clock = () => new Date();
  const runs = async () => runsOf(await store.read(), trust.describe);
  const reread = async (id: string) => {
    const run = (await runs()).find((candidate) => candidate.id === id);
    if (!run) throw new Error(`run ${id} vanished from the journal`);
    return run;
  };
  // Plans made by this session need no validation, so a failed move can always be undone.
  const planned = new Set<string>();
  const isOwn = ({ entries: [first] }: Run) =>
    first?.event === "begin" && planned.has(fingerprint(first.plan));
  return {
    runtime,
    progress,
    runs,
    lost,
    async run(plan, part) {
      const run = `${clock().toISOString().replace(/[-:.]/g, "")}-${randomBytes(3).toString("hex")}`;
      const number = (await runs()).length;
      planned.add(fingerprint(toStored(plan)));
      const journal = await Journal.begin(store, { run, owner, plan, number }, clock);
      await execute({ plan, journal, handlers: handlersFor(plan.operation), runtime, progress, ...part });
      return reread(run);
    },
    async resume(run, part) {
      if (!isOwn(run)) trust.checkResume(run);
      progress.say(`resuming: ${formatRun(run)}`);
      const journal = Journal.resume(store, run, clock);
      await execute({
        plan: run.plan,
        journal,
        earlier: run,
        handlers: handlersFor(run.plan.operation),
        runtime,
        progress,
        acceptDataLoss,
        ...part,
      });
      return reread(run.id);
    },
    async undoRun(read) {
      const { run, skipped } = isOwn(read) ? { run: read, skipped: [] } : trust.checkUndo(read);
      for (const { host, id } of skipped)
        progress.say(
          `${host}  ${JSON.stringify(id)} is not undone: this host was removed from the arguments`,
        );
      const journal = Journal.resume(store, run, clock);
      await undoRun(run, {
        journal,
        handlers: handlersFor(run.plan.operation),
        runtime,
        progress,
        acceptDataLoss,
      });
    },
    async own(what) {
      const entries = await store.read();
      const { urns = [] } = caller;
      if (urns.length === 0 || isDeepStrictEqual(ownerOf(entries, what), urns)) return;
      await store.append([ownedBy(entries, { what, by: urns, at: new Date().toISOString() })]);
    },
    otherOwner: async (what) => otherOwner(await store.read(), what, caller),
  };
}

const queue = inOrder();
let underWay = 0;

/** Whether an operation is running or waiting. */
export function isBusy(): boolean {
  return underWay > 0;
}

/** Runs one operation at a time in this process. */
function alone<T>(act: () => Promise<T>): Promise<T> {
  underWay++;
  return queue(act).finally(() => underWay--);
}
