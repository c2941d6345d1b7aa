/** Implements `npx pulumi-zookeeper status`, which checks the ensembles and consumers after a move. */
import { MigrationError } from "../core/engine/errors";
import { closeSpares } from "../core/migration/session/runtime";
import { observeStatus, rowsOfStatus, type MigrationStatus } from "../core/migration/operations/status";
import type { Level } from "../core/zookeeper/observation/verify-serving";
import { formatFacts } from "../core/report/plan-text";
import { migrationOfStack } from "./stack-state";

/** The exit codes that Nagios and Icinga expect from a check. */
const EXIT_CODES: Readonly<Record<Level, number>> = { ok: 0, warning: 1, critical: 2, unknown: 3 };

/** @returns the exit code */
export async function printStatus({
  stack,
  json,
}: {
  readonly stack?: string;
  readonly json?: boolean;
}): Promise<number> {
  const status = await look(stack);
  const { level, active, finalized } = status;
  const head = active
    ? `the ${active} is active${finalized ? ", finalized" : ""}`
    : "nothing could be checked";
  console.log(
    json
      ? JSON.stringify(status, undefined, 2)
      : formatFacts([[level.toUpperCase(), head], ...rowsOfStatus(status)]),
  );
  return EXIT_CODES[level];
}

type Looked = Omit<MigrationStatus, "active" | "finalized"> & Partial<MigrationStatus>;

async function look(stack: string | undefined): Promise<Looked> {
  try {
    return await observeStatus(await migrationOfStack(stack));
  } catch (error) {
    if (!(error instanceof MigrationError)) throw error;
    return { level: "unknown", servers: {}, findings: [{ level: "unknown", text: error.message }] };
  } finally {
    await closeSpares();
  }
}
