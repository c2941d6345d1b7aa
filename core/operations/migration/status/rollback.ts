/**
 * Tells `status` whether a rollback would be accepted now. This file has no checks of its own: it calls those of the
 * rollback.
 *
 * Some of those listen on the old servers' ports and add trial firewall rules. A `status` that monitoring runs every
 * minute must not do that, so by default it runs only the part that reads the old hosts.
 */
import { MigrationError, Refusal, type Problem } from "../../../engine/errors";
import { observeOnce } from "../../../engine/observation";
import type { Route } from "../../../engine/route";
import { hasStoppedSource } from "../../../migration/inputs/route";
import { getRecordedEnsemble } from "../../../migration/inputs/sides";
import { checkUserCommands } from "../../../migration/preflight/hosts/check-commands";
import { checkRollbackPython } from "../../../migration/preflight/hosts/check-python";
import { chooseSourceServers } from "../../../migration/prepare/choose-source-servers";
import { planRollback } from "../../../migration/prepare/rollback";
import { runPreviewChecks } from "../../../migration/preview/preview-checks";
import { collectMigrationSecrets } from "../../../migration/session/secrets";
import type { MigrationContext } from "../../../migration/state/context";
import { concealSecrets } from "../../../report/conceal";
import type { Row } from "../../../report/model";
import { observeEnsemble } from "../../../zookeeper/observation/observe";
import { toFinding, type Finding } from "../../../zookeeper/observation/verify-serving";
import { tryMerge } from "../../../zookeeper/steps/seed/merge-files";
import { seed } from "../../../zookeeper/steps/seed/seed";
import { checkBeforeActions, checkMigration } from "../checks";

export type RollbackStatus =
  | ({ readonly state: "possible" } & Pick<Route, "strategy" | "forwards">)
  /** The findings give the reasons. */
  | { readonly state: "refused" | "unknown" }
  | { readonly state: "finalized" | "move unfinished" | "source active" };

interface RollbackObservation {
  /** Absent unless all of the rollback's checks were asked for. */
  readonly rollback?: RollbackStatus;
  readonly findings: readonly Finding[];
}

/** Runs the rollback's checks of the old hosts' Java, disks and commands, and of Python, which only read. */
export async function observeOldHosts(context: MigrationContext): Promise<RollbackObservation> {
  const { runtime, args, history } = context;
  if (findInapplicableState(context)) return { findings: [] };
  // The old servers need these checks only if a rollback has to start them. A partial move has never stopped them, and
  // a standby has started them already.
  if (!hasStoppedSource(history) || history.standby) return { findings: [] };
  const [source, target, commandProblems] = await Promise.all([
    observeEnsemble(runtime.ensemble("source"), { findsSupervisors: false }),
    observeEnsemble(runtime.ensemble("target"), { findsSupervisors: false }),
    checkUserCommands(runtime, { ...args, consumers: [], verify: {} }),
  ]);
  const ensemble = getRecordedEnsemble(runtime, history.runs, "source").withHosts(runtime);
  const { usable, problems, warnings } = await chooseSourceServers(context, ensemble, { source, target });
  const pythonProblems = await checkRollbackPython(context, usable, target);
  return { findings: toFindings(context, [...problems, ...pythonProblems, ...commandProblems], warnings) };
}

/** Runs every check of the rollback's preview, and leaves the hosts as it found them. */
export async function observeRollback(current: MigrationContext): Promise<RollbackObservation> {
  const state = findInapplicableState(current);
  if (state) return { rollback: { state }, findings: [] };
  try {
    const context = { ...current, args: { ...current.args, active: "source" as const } };
    const { route, warnings } = await observeOnce(() => checkRollback(context));
    const { strategy, forwards } = route;
    return {
      rollback: { state: "possible", strategy, forwards },
      findings: toFindings(current, [], warnings),
    };
  } catch (error) {
    if (error instanceof Refusal)
      return { rollback: { state: "refused" }, findings: toFindings(current, error.problems, []) };
    if (!(error instanceof MigrationError)) throw error;
    const text = concealSecrets(error.message, collectMigrationSecrets(current.args));
    return { rollback: { state: "unknown" }, findings: [{ level: "unknown", text }] };
  }
}

export function formatRollbackRow(rollback: RollbackStatus): Row {
  if (rollback.state !== "possible") return ["Rollback", STATE_TEXTS[rollback.state]];
  return [
    "Rollback",
    `possible, with the strategy ${rollback.strategy}${rollback.forwards ? " and forwarding" : ""}`,
  ];
}

const STATE_TEXTS = {
  refused: "would be refused",
  unknown: "could not be checked",
  finalized: "closed, because the migration is finalized",
  "move unfinished": "not checked, because a move is unfinished. Run pulumi preview with active: source",
  "source active": "not needed, because the source is active",
};

/** @returns why there is no rollback to check, if there is none */
function findInapplicableState({ history }: MigrationContext) {
  if (history.finalized) return "finalized";
  if (history.pendingMove) return "move unfinished";
  return history.active === "source" ? "source active" : undefined;
}

/** @throws Refusal */
async function checkRollback(context: MigrationContext) {
  await checkMigration(context);
  await checkBeforeActions(context, [{ kind: "move", to: "source" }]);
  const planned = await planRollback(context);
  const { problems } = await runPreviewChecks(context.runtime, planned.plan);
  if (problems.length > 0) throw new Refusal(problems);
  // Also try to merge the target's snapshot and logs. A rollback's preview omits that, because the rollback may be
  // urgent, and its copy begins with the same work.
  const copy = seed.findParams(planned.plan);
  if (copy) await tryMerge(context.runtime.ensemble("target").server(copy.donor), copy);
  return planned;
}

function toFindings(
  { args }: MigrationContext,
  problems: readonly Problem[],
  warnings: readonly Problem[],
): Finding[] {
  const refusals = problems
    .map((problem) => toFinding("critical", problem))
    .map((finding) => ({ ...finding, text: `a rollback would be refused. ${finding.text}` }));
  const findings = [...refusals, ...warnings.map((warning) => toFinding("warning", warning))];
  return concealSecrets(findings, collectMigrationSecrets(args));
}
