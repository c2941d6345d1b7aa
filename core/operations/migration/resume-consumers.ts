/**
 * A move pauses the consumers that are not forwarded, and each consumer's own Pulumi resource then repoints it. If `pulumi up` fails or
 * dies in between, those resources never run. The unattended recovery then resumes the consumers, by repointing them to the side that
 * has the data.
 */
import { ask } from "../../engine/ask";
import { MigrationError } from "../../engine/errors";
import type { MigrationArgs } from "../../migration/inputs/args";
import type { MigrationSession } from "../../migration/session/open";
import { listPausedConsumers, type MigrationContext } from "../../migration/state/context";
import { verifyMigration } from "../../migration/verification/verification";
import { repointInOrder } from "../repoint/repoint-order";
import { getKnownJournal } from "./known-journal";
import { RecoveryIncomplete } from "./recover";
import { isWorthRetrying } from "./retryable-failures";

export async function resumePausedConsumers(session: MigrationSession): Promise<void> {
  const context = await session.readContext();
  const { active } = context.history;
  const consumers = listResumableConsumers(context);
  if (consumers.length === 0) return;
  await requireActiveSideUsable(context);

  // A consumer that fails must not keep the others paused.
  const failures: MigrationError[] = [];
  for (const consumer of consumers) {
    const request = { consumer, migration: { ...session.args, active }, to: active };
    const outcome = await ask(repointInOrder(session, request));
    if (outcome.state === "unknown") failures.push(outcome.error);
  }
  // The error that is thrown decides whether the recovery tries again, which it should if that can help any of the consumers.
  const failure = failures.find(isWorthRetrying) ?? failures[0];
  if (failure) throw failure;
}

/** Lists the paused consumers that this process may repoint to the side that has the data. */
export function listResumableConsumers(context: MigrationContext): MigrationArgs["consumers"] {
  const { args, history } = context;
  // While this process was waiting for the lock, another `pulumi up` or recovery may have planned a move or a repointing. Its
  // arguments may be newer than ours, so the consumers are left to it. This process notices such a plan by comparing the journal with
  // its own copy, the _known_ journal.
  const isLatestPlanForeign = getKnownJournal(args)?.hasForeignPlan === true;
  if (isLatestPlanForeign) return [];
  // No consumer can be repointed while a move is unfinished.
  if (!history.isSettledOn(history.active)) return [];
  return listPausedConsumers(context);
}

/** If the active ensemble had lost its data and writers resumed on it, going back to the other side would lose their new writes too. */
async function requireActiveSideUsable(context: MigrationContext): Promise<void> {
  const { side, findings, quorumFindings } = await verifyMigration(context, { isEndOfOperation: true });
  const critical = findings.filter(({ level }) => level === "critical");
  if (critical.length === 0) return;
  const findingLines = critical.map(({ text }) => text).join("\n");
  const message = `The consumers stay paused, because the ${side} cannot be used.\n${findingLines}`;
  // The recovery retries a missing quorum, which may return by itself. Any other critical finding needs an operator.
  if (critical.every((finding) => quorumFindings.includes(finding)))
    throw new MigrationError("no-quorum-yet", message);
  throw new RecoveryIncomplete("consumers-not-resumed", message);
}
