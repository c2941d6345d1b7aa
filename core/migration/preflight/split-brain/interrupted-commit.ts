/**
 * Decides what to do when a run has died in the middle of a move's commit.
 *
 * Before the commit, the move has *pinned* the ensemble `from`: a quorum is stopped and cannot start. The commit opens the
 * destination `to`, which a firewall rule has kept closed to clients, and has the hosts of `from` *redirect* their clients
 * there. Writes were paused when the run died, so somebody may have ended the outage by starting `from` again, which *lifts*
 * the pin. Opening `to` would then split the clients between two ensembles, or lose what they have written on `from`.
 *
 * The commit is either resumed or *withdrawn*. A withdrawn commit counts as never begun, so that the move can be undone.
 *
 * | the pin                           | the destination     | decision                                                        |
 * | --------------------------------- | ------------------- | --------------------------------------------------------------- |
 * | holds                             | is fit to take over | resume, which is the normal case                                |
 * | holds                             | is unfit            | withdraw if safe, else resume                                   |
 * | is unconfirmed, as hosts are down | has its data        | resume, with the operator's consent unless clients can reach it |
 * | is unconfirmed                    | has lost data       | withdraw if safe, else resume with the same consent             |
 * | was lifted                        | any                 | withdraw if safe, else refuse until `from` is given up again    |
 *
 * If a commit is resumed although the destination has lost data, the final verification reports the loss.
 */
import { defineProblem, type Problem } from "../../../engine/errors";
import type { Run } from "../../../engine/journal";
import { getOppositeSide } from "../../../engine/operation";
import { advise, OR, repair, SAME_COMMAND, type Advice } from "../../../engine/remedy";
import type { Step } from "../../../engine/step";
import { checkDataIntact } from "../../../zookeeper/observation/data-intact";
import { hasLeader } from "../../../zookeeper/protocol/srvr";
import { describeDiscardedWrites } from "../../../zookeeper/server/discarded-writes";
import {
  formatServers,
  listServerNames,
  type Ensemble,
  type EnsemblePair,
  type ServerStatus,
} from "../../../zookeeper/server/ensemble";
import type { Writes } from "../../../zookeeper/server/writes-since";
import { commit } from "../../../zookeeper/steps/cutover/commit";
import { toResultReader } from "../../../zookeeper/steps/definition/result-reader";
import { tail } from "../../../zookeeper/steps/tail/tail";
import { findAcknowledgedZxid } from "../../../zookeeper/steps/undo/data-guard";
import { describeLackingVoters } from "../../../zookeeper/steps/undo/quorum-data-loss";
import { getRecordedEnsemble } from "../../inputs/sides";
import type { MigrationContext } from "../../state/context";
import { readCopiedBaseline } from "../data/data-baseline";
import { formatStrayWrites } from "./abandoned-writes";
import { hasNeverOpened } from "./never-opened";
import { observePin, type Pin } from "./observe-pin";
import { hasOpenServer } from "./open-servers";
import { checkUnconfirmedPinAccepted } from "./unconfirmed-pin";

export type CommitDecision =
  /** There is no interrupted commit. */
  | { readonly action: "none" }
  | { readonly action: "resume" }
  | { readonly action: "withdraw"; readonly run: Run; readonly step: Step }
  | { readonly action: "refuse"; readonly problems: readonly Problem[] };

/** What the journal says about the commit. */
interface InterruptedCommit extends EnsemblePair {
  readonly run: Run;
  readonly step: Step;
  /** The names of the destination's servers that the move has started. */
  readonly started: readonly string[];
}

/** The commit, with what the hosts show now. */
interface ObservedCommit extends InterruptedCommit {
  readonly pin: Pin;
  /** Whether a host of `from` already sends its clients to the destination. */
  readonly hasRedirectedClients: boolean;
  readonly destinationStatuses: readonly ServerStatus[];
  readonly hasDestinationLostData: boolean;
}

const RESUME: CommitDecision = { action: "resume" };

/** @param options.cannotOpen whether a repetition of the commit has just failed to open the destination */
export async function decideInterruptedCommit(
  context: MigrationContext,
  { cannotOpen = false } = {},
): Promise<CommitDecision> {
  const interrupted = findInterruptedCommit(context);
  if (!interrupted) return { action: "none" };
  const observed = await observeCommit(context, interrupted);
  const { pin, hasDestinationLostData, run, step } = observed;
  const withdraw: CommitDecision = { action: "withdraw", run, step };

  switch (pin.state) {
    case "holds": {
      const isUnfit = cannotOpen || hasDestinationLostData || isLeaderlessAndUnwanted(context, observed);
      if (!isUnfit) return RESUME;
      return (await isWithdrawalSafe(observed)) ? withdraw : RESUME;
    }
    case "unconfirmed":
      if (hasDestinationLostData && (await isWithdrawalSafe(observed))) return withdraw;
      return resumeWithConsent(context, observed, pin.unreachableHosts);
    case "lifted": {
      if (await isWithdrawalSafe(observed)) return withdraw;
      // The operator must stop the servers of `from` again, and give up what clients have written there.
      const writeProblems = await checkDiscardAccepted(context, observed, pin.writes);
      return resumeUnlessRefused([...pin.openServerProblems, ...writeProblems]);
    }
  }
}

function findInterruptedCommit({ runtime, history }: MigrationContext): InterruptedCommit | undefined {
  const run = history.pendingMove;
  const step = run?.begunSteps.find(({ kind }) => kind === commit.kind);
  if (!run || !step) return undefined;
  const hasCommitFinished = commit.findResult(run) !== undefined;
  if (hasCommitFinished) return undefined;
  const to = getRecordedEnsemble(runtime, history.runs, run.plan.operation.to);
  const from = getRecordedEnsemble(runtime, history.runs, getOppositeSide(to.side));
  const started = commit.findParams(run.plan)?.servers ?? [];
  // A server that is no longer declared cannot be observed. `checkResume` refuses such a run later.
  if (started.some((name) => !listServerNames(to).includes(name))) return undefined;
  return { run, step, from, to, started };
}

async function observeCommit(
  context: MigrationContext,
  interrupted: InterruptedCommit,
): Promise<ObservedCommit> {
  const { run, from, to, started } = interrupted;
  const [{ pin, hasRedirectedClients }, destinationStatuses] = await Promise.all([
    observePin(context, from, run),
    to.selectServers(started).status({ quick: true }),
  ]);
  const { losses } = await checkDataIntact(to, destinationStatuses, readCopiedBaseline(run));
  return {
    ...interrupted,
    pin,
    hasRedirectedClients,
    destinationStatuses,
    hasDestinationLostData: losses.length > 0,
  };
}

/** A destination that merely has no leader is given up only if the arguments ask for the other side anyway. */
function isLeaderlessAndUnwanted(
  { args }: MigrationContext,
  { from, destinationStatuses }: ObservedCommit,
): boolean {
  return args.active === from.side && !destinationStatuses.some(hasLeader);
}

/** Going back loses nothing if no client can have written on `to`, and `from` still has all its data. */
async function isWithdrawalSafe(observed: ObservedCommit): Promise<boolean> {
  const { run, from, to, hasRedirectedClients, destinationStatuses } = observed;
  if (hasRedirectedClients) return false;
  if (!(await hasNeverOpened(to, destinationStatuses, run))) return false;
  return canRestartWithAllWrites(from, run);
}

/** Whether `from` can still restart with all its writes, because no quorum can form from servers that lack some. */
async function canRestartWithAllWrites(from: Ensemble, run: Run): Promise<boolean> {
  const fenceZxid = findAcknowledgedZxid(toResultReader(run));
  if (fenceZxid === undefined) return true;
  const lacking = await describeLackingVoters(from, fenceZxid);
  return lacking.length < from.quorum;
}

/**
 * The unreachable hosts of `from` may have served, so resuming is not known to be safe. But withdrawing would give up `to`,
 * the only ensemble within reach. So the operator decides, unless clients can reach `to` already.
 */
async function resumeWithConsent(
  context: MigrationContext,
  { run, from, to, hasRedirectedClients }: ObservedCommit,
  unreachableHosts: readonly string[],
): Promise<CommitDecision> {
  if (hasRedirectedClients || (await hasOpenServer(context, to))) return RESUME;
  return resumeUnlessRefused(
    checkUnconfirmedPinAccepted(context, from, { hosts: unreachableHosts, run: run.id }),
  );
}

function resumeUnlessRefused(problems: readonly Problem[]): CommitDecision {
  return problems.length > 0 ? { action: "refuse", problems } : RESUME;
}

/**
 * Asks for consent to lose the writes that were found on `from`. If none were found, the pin counts as lifted only because a
 * server accepts clients, and that server already refuses the commit.
 */
async function checkDiscardAccepted(
  { runtime: { consent } }: MigrationContext,
  { run, from, to }: InterruptedCommit,
  writes: Writes,
): Promise<Problem[]> {
  if (writes.state !== "known") return [];
  const loss = await describeDiscardedWrites(from, tail.findResult(run)?.lastZxid, run.id);
  return consent.accepts(loss) ? [] : [writesAfterPinProblem({ from, to }, writes, consent.offer(loss))];
}

const writesAfterPinProblem = defineProblem(
  "writes-after-pin",
  ({ from, to }: EnsemblePair, writes: Writes, offer: Advice) => ({
    where: formatServers(from),
    message:
      `there are ${formatStrayWrites(writes, from.side)}. ` +
      `An interrupted cutover may already have opened the ${to.side} to clients, and that lacks any such writes.`,
    ...advise`If a host of the ${to.side} is down, ${repair(listServerNames(to), "bring it back")} and run ${SAME_COMMAND}
      again: if the ${to.side} turns out never to have opened, the move is undone and nothing is lost. ${OR}Otherwise give up these writes. ${offer}`,
  }),
);
