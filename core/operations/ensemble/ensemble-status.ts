/**
 * `pulumi-zookeeper status` for a managed ensemble: its quorum, its members, and its drift from the arguments. Changes nothing, and
 * takes no lock. It is used whenever there is no open migration to report on:
 * - The ensemble stands alone.
 * - Its migration is finalized.
 * - It is a migration's target, but Pulumi's state lacks that migration, for example because the first `pulumi up` has failed. The
 *   caller then sets `isTarget`, and the migration's journal on the hosts tells whether clients were sent here.
 */
import { ask } from "../../engine/ask";
import { reconstructRuns } from "../../engine/journal";
import { advise, UP } from "../../engine/remedy";
import { readJournal } from "../../migration/session/unlocked-journal";
import type { EnsembleArgs } from "../../zookeeper/config/args";
import {
  createFinding,
  verifyServing,
  type Finding,
  type Serving,
  type ServingVerification,
} from "../../zookeeper/observation/verify-serving";
import type { ServerStatus } from "../../zookeeper/server/ensemble";
import type { RuntimeContext } from "../../zookeeper/steps/definition/runtime";
import { observeDrift } from "./drift";
import { summarizeMembers, type EnsembleHealth } from "./ensemble-health";
import { withQuickEnsembleRuntime } from "./ensemble-runtime";
import { describeFormerMembers } from "./former-member-findings";
import { isRebuildDue } from "./hold-consumers";
import { observeKeptCopies, type KeptCopyOnHost } from "./kept-copies";
import { observeMigrationFindings, type ClientPlacement } from "./migration-findings";

export const CONSUMERS_HELD = createFinding(
  "critical",
  "WRITES ARE PAUSED for consumers that await their rebuild after a restart on older data.",
  advise`Run ${UP}.`,
);

export interface EnsembleStatus {
  readonly serving: Serving;
  /** Whether a migration that is not finalized has sent its clients to this ensemble, according to the journals. */
  readonly clients: ClientPlacement;
  readonly ensemble: EnsembleHealth;
  readonly findings: readonly Finding[];
  /** The old data that undone moves and restores have set aside on the hosts, and that still takes up disk space. */
  readonly keptCopies: readonly KeptCopyOnHost[];
  /** Whether a move has stopped the servers on purpose, so that even `pulumi up` would not start them. */
  readonly mustStayStopped: boolean;
}

export function observeEnsembleStatus(
  args: EnsembleArgs,
  { isTarget = false } = {},
): Promise<EnsembleStatus> {
  return withQuickEnsembleRuntime(args, async (runtime) => {
    // The drift comes first, because it detects forwarding, which changes the address at which the servers are asked.
    const { drift, driftFindings, reasonToStayStopped } = await tryObservingDrift(runtime, args, {
      isTarget,
    });
    const ensemble = runtime.ensemble("target");
    const [verification, keptCopies] = await Promise.all([
      verifyServing(ensemble),
      observeKeptCopies(ensemble.servers),
    ]);
    // The servers are asked a second time, to measure their lag.
    const laterAnswers = await ensemble.status({ quick: true });
    const members = summarizeMembers(ensemble, { firstAnswers: verification.servers, laterAnswers });
    const journalVerdict = await observeMigrationFindings(runtime, laterAnswers, { isTarget });
    const { clients } = journalVerdict;

    const findings = [
      ...journalVerdict.findings,
      ...describeQuorum(verification, { clients, reasonToStayStopped, answers: laterAnswers }),
      ...driftFindings,
      ...(await describeFormerMembers(ensemble, args)),
      ...(await describeHeldConsumers(runtime)),
    ];
    return {
      serving: verification.serving,
      clients,
      ensemble: { ...members, drift },
      findings,
      keptCopies,
      mustStayStopped: reasonToStayStopped !== undefined,
    };
  });
}

interface DriftStatus {
  readonly drift: readonly string[];
  readonly driftFindings: readonly Finding[];
  /** Set if a move has stopped the servers on purpose, to the reason as a clause for the operator. */
  readonly reasonToStayStopped?: string;
}

/** A failure becomes a finding, so that the quorum is reported even if, for example, the local copy of a keytab is missing. */
async function tryObservingDrift(
  runtime: RuntimeContext,
  args: EnsembleArgs,
  { isTarget }: { readonly isTarget: boolean },
): Promise<DriftStatus> {
  const observed = await ask(observeDrift(runtime, args, { wasInstalled: true, isTarget }));
  if (observed.state === "unknown") {
    const text = `drift was not checked: ${observed.error.message}`;
    return { drift: [], driftFindings: [{ level: "unknown", text }] };
  }
  const { drift, reasonToStayStopped } = observed.value;
  const driftFindings = drift.map((line): Finding => ({ level: "warning", text: `drift: ${line}` }));
  return { drift, driftFindings, reasonToStayStopped };
}

interface StopFacts {
  readonly clients: ClientPlacement;
  readonly reasonToStayStopped: string | undefined;
  readonly answers: readonly ServerStatus[];
}

/** Stopped servers are normally an outage. If no client needs them, one warning replaces the findings about the quorum. */
function describeQuorum(
  { findings: quorumFindings }: ServingVerification,
  { clients, reasonToStayStopped, answers }: StopFacts,
): readonly Finding[] {
  // Once clients depend on the ensemble, stopped servers are an outage, even if an unfinished move has stopped them.
  if (clients === "sent here") return quorumFindings;
  if (reasonToStayStopped !== undefined) return [warnOfHarmlessStop(reasonToStayStopped)];

  // The undo of a migration does not restart the target. The next `pulumi up` may, but no client is waiting for that.
  const areAllStopped = answers.every(({ answer }) => answer?.kind === "refused");
  if (clients === "left on source" && areAllStopped)
    return [warnOfHarmlessStop("the migration was undone, and the source is active")];
  return quorumFindings;
}

function warnOfHarmlessStop(reason: string): Finding {
  return { level: "warning", text: `the servers stay stopped: ${reason}` };
}

/** A restart on older data stops the consumers from writing until it has rebuilt their state. It may have been interrupted in between. */
async function describeHeldConsumers(runtime: RuntimeContext): Promise<Finding[]> {
  const journal = await ask(readJournal(runtime, runtime.hostNames));
  if (journal.state === "unknown") return [{ level: "warning", text: journal.reason }];
  return isRebuildDue(reconstructRuns(journal.value)) ? [CONSUMERS_HELD] : [];
}
