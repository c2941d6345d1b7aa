/**
 * Decides from the hosts what to do with a commit that was journaled but not finished. It can be resumed, or *withdrawn*,
 * which means that it is treated as never begun, so that the move can be undone. If neither is safe, the operation is
 * refused.
 *
 * Before the commit, the move has *pinned* the ensemble `from`: a quorum is stopped and cannot start. The commit opens the
 * destination `to`, which a firewall rule has kept closed to clients. Writes were paused when the run died, so somebody may
 * have ended the outage by starting `from` again, which *lifts* the pin. Opening `to` would then split the clients between two
 * ensembles, or lose what they have written on `from`.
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
import { checkUnconfirmedPinAccepted } from "./lifted-pin";
import { hasNeverOpened } from "./never-opened";
import { observePin, type Pin } from "./observe-pin";
import { hasOpenServer } from "./open-servers";

export type CommitDecision =
  /** There is no interrupted commit. */
  | { readonly action: "none" }
  | { readonly action: "resume" }
  | { readonly action: "withdraw"; readonly run: Run; readonly step: Step }
  | { readonly action: "refuse"; readonly problems: readonly Problem[] };

interface InterruptedCommit extends EnsemblePair {
  readonly run: Run;
  readonly step: Step;
  /** The names of the destination's servers that the move has started. */
  readonly started: readonly string[];
}

/** @param options.cannotOpen whether a repetition of the commit has just failed to open the destination */
export async function decideInterruptedCommit(
  context: MigrationContext,
  { cannotOpen = false } = {},
): Promise<CommitDecision> {
  const interrupted = findInterruptedCommit(context);
  if (!interrupted) return { action: "none" };
  const { run, step, from, to, started } = interrupted;
  const [{ pin, hasRedirectedClients }, destinationStatuses] = await Promise.all([
    observePin(context, from, run),
    to.selectServers(started).status({ quick: true }),
  ]);
  const { losses } = await checkDataIntact(to, destinationStatuses, readCopiedBaseline(run));
  const hasDestinationLostData = losses.length > 0;

  // Unreachable hosts of `from` may have served, so resuming is not known to be safe. But withdrawing would give up `to`,
  // the only ensemble within reach. So the operator decides, unless clients can reach `to` already.
  if (pin.state === "unconfirmed" && !hasDestinationLostData) {
    if (hasRedirectedClients || (await hasOpenServer(context, to))) return { action: "resume" };
    return resumeUnlessRefused(
      checkUnconfirmedPinAccepted(context, from, { hosts: pin.unreachableHosts, run: run.id }),
    );
  }

  // In the normal case, `from` is still pinned and `to` is fit to take over. A destination that merely has no leader is
  // given up only if the arguments ask for the other side anyway.
  const isLeaderlessAndUnwanted = context.args.active === from.side && !destinationStatuses.some(hasLeader);
  const isDestinationUnfit = cannotOpen || hasDestinationLostData || isLeaderlessAndUnwanted;
  if (pin.state === "holds" && !isDestinationUnfit) return { action: "resume" };

  // Something is wrong with one of the ensembles, so going back is better. That loses nothing if no client can have
  // written on `to`, and `from` still has all its data.
  const isWithdrawalSafe =
    !hasRedirectedClients &&
    (await hasNeverOpened(to, destinationStatuses, run)) &&
    (await canRestartWithAllWrites(from, run));
  if (isWithdrawalSafe) return { action: "withdraw", run, step };

  // There is no safe way back, so the commit has to be finished, even if `to` is unfit. If `to` has lost data, the final
  // verification reports that.
  return resumeUnlessRefused(await checkReadyToResume(context, interrupted, pin));
}

function findInterruptedCommit({ runtime, history }: MigrationContext): InterruptedCommit | undefined {
  const run = history.pendingMove;
  const step = run?.begunSteps.find(({ kind }) => kind === commit.kind);
  if (!run || !step || commit.findResult(run)) return undefined;
  const to = getRecordedEnsemble(runtime, history.runs, run.plan.operation.to);
  const from = getRecordedEnsemble(runtime, history.runs, getOppositeSide(to.side));
  const started = commit.findParams(run.plan)?.servers ?? [];
  // `checkResume` refuses a run whose hosts are no longer declared.
  if (started.some((name) => !listServerNames(to).includes(name))) return undefined;
  return { run, step, from, to, started };
}

function resumeUnlessRefused(problems: readonly Problem[]): CommitDecision {
  return problems.length > 0 ? { action: "refuse", problems } : { action: "resume" };
}

/** Whether `from` can still restart with all its writes, because no quorum can form from servers that lack some. */
async function canRestartWithAllWrites(from: Ensemble, run: Run): Promise<boolean> {
  const fenceZxid = findAcknowledgedZxid(toResultReader(run));
  if (fenceZxid === undefined) return true;
  const lacking = await describeLackingVoters(from, fenceZxid);
  return lacking.length < from.quorum;
}

/** If the pin was lifted, `from` must be stopped again, and the operator must give up what clients have written there. */
async function checkReadyToResume(
  context: MigrationContext,
  interrupted: InterruptedCommit,
  pin: Pin,
): Promise<Problem[]> {
  if (pin.state !== "lifted") return [];
  return [...pin.openServerProblems, ...(await checkDiscardAccepted(context, interrupted, pin.writes))];
}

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
