/**
 * `pulumi-zookeeper status` for a managed ensemble, whether it stands alone or its migration is finalized: its quorum, its members,
 * and its drift from the arguments. Changes nothing, and takes no lock.
 */
import { ask } from "../../engine/ask";
import { reconstructRuns } from "../../engine/journal";
import type { ActiveSide } from "../../engine/operation";
import { advise, UP } from "../../engine/remedy";
import { findReachable } from "../../host/reachable";
import { checkFormerMembersStopped } from "../../migration/preflight/members/former-members";
import { readJournal } from "../../migration/session/locked-journal";
import type { EnsembleArgs } from "../../zookeeper/config/args";
import {
  createFinding,
  toFinding,
  verifyServing,
  type Finding,
  type Serving,
  type ServingVerification,
} from "../../zookeeper/observation/verify-serving";
import { formatServers, type Ensemble, type ServerStatus } from "../../zookeeper/server/ensemble";
import type { RuntimeContext } from "../../zookeeper/steps/definition/runtime";
import { observeDrift } from "./drift";
import { summarizeMembers, type EnsembleHealth } from "./ensemble-health";
import { withQuickEnsembleRuntime } from "./ensemble-runtime";
import { isRebuildDue } from "./hold-consumers";
import { observeKeptCopies, type KeptCopyOnHost } from "./kept-copies";
import { verifyRecordedMigrations, type JournalVerdict } from "./recorded-migrations";

export const CONSUMERS_HELD = createFinding(
  "critical",
  "WRITES ARE PAUSED for consumers that await their rebuild after a restart on older data.",
  advise`Run ${UP}.`,
);

export interface EnsembleStatus {
  readonly serving: Serving;
  /** For a migration's target, the side that should serve. Absent if the journals cannot be read. */
  readonly expected?: ActiveSide;
  readonly ensemble: EnsembleHealth;
  readonly findings: readonly Finding[];
  readonly keptCopies: readonly KeptCopyOnHost[];
  /** Whether even `pulumi up` would leave stopped servers stopped, for example because a move has left them. */
  readonly isLeftDown: boolean;
}

const EXPECTED_SIDES: Readonly<Record<JournalVerdict["clients"], ActiveSide | undefined>> = {
  "sent here": "target",
  "left on source": "source",
  "not migrating": "source",
  unknown: undefined,
};

/** @param options.isTarget whether the ensemble is the target of a migration that Pulumi's state lacks */
export function observeEnsembleStatus(
  args: EnsembleArgs,
  { isTarget = false } = {},
): Promise<EnsembleStatus> {
  return withQuickEnsembleRuntime(args, async (runtime) => {
    // The drift comes first, because it detects forwarding, which changes the address at which the servers are asked.
    const { drift, driftFindings, reasonToStayStopped } = await tryObservingDrift(runtime, args, isTarget);
    const ensemble = runtime.ensemble("target");
    const [verification, keptCopies] = await Promise.all([
      verifyServing(ensemble),
      observeKeptCopies(ensemble.servers),
    ]);
    // The servers are asked a second time, to measure their lag.
    const laterAnswers = await ensemble.status({ quick: true });
    const journalVerdict = await verifyRecordedMigrations(runtime, laterAnswers, isTarget);

    const whyStopped = explainIntendedStop(journalVerdict, reasonToStayStopped, laterAnswers);
    const findings = [
      ...journalVerdict.findings,
      ...describeQuorum(verification, whyStopped),
      ...driftFindings,
      ...(await describeFormerMembers(ensemble, args)),
      ...(await describeHeldConsumers(runtime)),
    ];
    return {
      serving: verification.serving,
      expected: EXPECTED_SIDES[journalVerdict.clients],
      ensemble: {
        ...summarizeMembers(ensemble, { firstAnswers: verification.servers, laterAnswers }),
        drift,
      },
      findings,
      keptCopies,
      isLeftDown: reasonToStayStopped !== undefined,
    };
  });
}

interface DriftStatus {
  readonly drift: readonly string[];
  readonly driftFindings: readonly Finding[];
  readonly reasonToStayStopped?: string;
}

/** A failure becomes a finding, so that the quorum is reported even if, for example, the local copy of a keytab is missing. */
async function tryObservingDrift(
  runtime: RuntimeContext,
  args: EnsembleArgs,
  isTarget: boolean,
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

/** Returns why it is no outage that the servers are stopped, or undefined if it would be an outage. */
function explainIntendedStop(
  { clients }: JournalVerdict,
  reasonToStayStopped: string | undefined,
  statuses: readonly ServerStatus[],
): string | undefined {
  // Once clients depend on the ensemble, stopped servers are an outage, even if an unfinished move has stopped them.
  if (clients === "sent here") return undefined;
  if (reasonToStayStopped !== undefined) return reasonToStayStopped;
  // The undo of a migration does not restart the target. The next `pulumi up` may, but no client is waiting for that.
  const areAllStopped = statuses.every(({ answer }) => answer?.kind === "refused");
  if (clients === "left on source" && areAllStopped)
    return "the migration was undone, and the source is active";
  return undefined;
}

/** Servers that are meant to be stopped get one warning, instead of the findings about an outage. */
function describeQuorum(
  verification: ServingVerification,
  whyStopped: string | undefined,
): readonly Finding[] {
  if (!whyStopped) return verification.findings;
  return [{ level: "warning", text: `the servers stay stopped: ${whyStopped}` }];
}

/** Reports the former members whose servers still run. That check needs a login, so if none works, this is reported instead. */
export async function describeFormerMembers(ensemble: Ensemble, args: EnsembleArgs): Promise<Finding[]> {
  const [problems, hostsWithLogin] = await Promise.all([
    checkFormerMembersStopped(ensemble, args),
    findReachable(ensemble.servers.map(({ host }) => host)),
  ]);
  if (hostsWithLogin.size === 0 && (await doesAnyServerAnswer(ensemble)))
    return [describeUncheckedHosts(ensemble)];
  return problems.map((problem) => toFinding("critical", problem));
}

async function doesAnyServerAnswer(ensemble: Ensemble): Promise<boolean> {
  const statuses = await ensemble.status({ quick: true });
  return statuses.some(({ answer }) => answer);
}

/** sshd forwards connections even if it can run no command. The servers then answer, and no other finding shows the fault. */
function describeUncheckedHosts(ensemble: Ensemble): Finding {
  const text = `${formatServers(ensemble)}: no login runs a command, so no file on these hosts was checked`;
  return { level: "unknown", text };
}

async function describeHeldConsumers(runtime: RuntimeContext): Promise<Finding[]> {
  const journal = await ask(readJournal(runtime, runtime.hostNames));
  if (journal.state === "unknown") return [{ level: "warning", text: journal.reason }];
  return isRebuildDue(reconstructRuns(journal.value)) ? [CONSUMERS_HELD] : [];
}
