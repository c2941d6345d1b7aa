/** Implements `pulumi-zookeeper status`, which checks the ensembles and consumers after a move, or a managed ensemble. */
import { getErrorText, MigrationError } from "../core/engine/errors";
import { runUncached } from "../core/engine/observation";
import { readUpdateMark } from "../core/migration/report/report-files";
import { closeConnectionPool } from "../core/migration/session/close-connections";
import { observeEnsembleStatus } from "../core/operations/ensemble/ensemble-status";
import { observeEnsembleOperation } from "../core/operations/ensemble/running-change";
import { observeStatus } from "../core/operations/migration/migration-status";
import { observeWithoutJournal } from "../core/operations/migration/status-without-journal";
import { findWorstLevel } from "../core/operations/migration/status/result";
import { toRunningStatus } from "../core/operations/migration/status/running-status";
import { observeTargetStatus } from "../core/operations/migration/target-status";
import type { EnsembleArgs } from "../core/zookeeper/config/args";
import type { Level } from "../core/zookeeper/observation/verify-serving";
import { findEngineProcess } from "../providers/process/engine-process";
import { formatStatus, type StatusResult } from "./format-status";
import {
  loadStackSubject,
  type MigrationSubject,
  type StackSelection,
  type StackSubject,
} from "./stack-state";

/** The exit codes that Nagios and Icinga expect from a check. */
const EXIT_CODES: Readonly<Record<Level, number>> = { ok: 0, warning: 1, critical: 2, unknown: 3 };

export interface StatusFlags extends StackSelection {
  readonly json?: boolean;
  /** Whether to run every check of a rollback. */
  readonly rollback?: boolean;
}

/** @returns the exit code */
export async function printStatus({ json, ...flags }: StatusFlags): Promise<number> {
  const status = await runUncached(() => queryStatus(flags));
  console.log(json ? JSON.stringify(status, undefined, 2) : formatStatus(status));
  return EXIT_CODES[status.level];
}

/** Reads the stack and observes its hosts. A failure is reported as the level `unknown`. */
export async function queryStatus({ rollback, ...selection }: StatusFlags): Promise<StatusResult> {
  let subject: StackSubject | undefined;
  try {
    subject = await loadStackSubject(selection);
    return await observeSubject(subject, rollback);
  } catch (error) {
    return await describeFailure(error, subject);
  } finally {
    await closeConnectionPool();
  }
}

/** @param subject undefined if even the stack could not be read */
async function describeFailure(error: unknown, subject: StackSubject | undefined): Promise<StatusResult> {
  // A bug is reported as unknown too. Node would exit with 1, which monitoring takes for a mere warning.
  if (!(error instanceof MigrationError)) console.error(error);
  const text = error instanceof MigrationError ? error.message : `internal error: ${getErrorText(error)}`;
  const unknownStatus = { level: "unknown", serving: "unknown", servers: {} } as const;
  const findings = [{ level: "unknown", text } as const];
  if (subject?.kind !== "migration") return { ...unknownStatus, findings };
  const observed = await observeWithoutJournal(subject.migration).catch(() => undefined);
  return { ...unknownStatus, ...observed, isRecorded: subject.isRecorded, findings };
}

const OBSERVE_OPTIONS = { isPulumiProcess: (pid: number) => findEngineProcess(pid) !== undefined };

async function observeSubject(subject: StackSubject, checksRollback?: boolean): Promise<StatusResult> {
  if (subject.kind === "migration") return observeMigration(subject, checksRollback);
  // The ensemble is the target of a migration that is neither in Pulumi's state nor in the stack's file.
  if (subject.kind === "target-without-migration")
    return observeTargetStatus(subject.ensemble, subject.source, OBSERVE_OPTIONS);
  return observeLoneEnsemble(subject.ensemble);
}

async function observeMigration(
  { stackName, migration, configured, isRecorded }: MigrationSubject,
  checksRollback: boolean | undefined,
): Promise<StatusResult> {
  const readLocalUpdate = () =>
    stackName === undefined ? undefined : readUpdateMark(stackName, migration.reports);
  const status = await observeStatus(migration, { ...OBSERVE_OPTIONS, readLocalUpdate, checksRollback });
  return { ...status, configured, isRecorded };
}

/** For a stack that has only an ensemble. */
async function observeLoneEnsemble(args: EnsembleArgs): Promise<StatusResult> {
  const running = await observeEnsembleOperation(args, OBSERVE_OPTIONS);
  if (running) return { ...toRunningStatus(running), standsAlone: true };
  const { serving, ensemble, keptCopies, findings } = await observeEnsembleStatus(args);
  return {
    level: findWorstLevel(findings),
    serving,
    standsAlone: true,
    servers: {},
    ensemble,
    keptCopies,
    findings,
  };
}
