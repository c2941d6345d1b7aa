/** Awaits several pieces of work that may each fail, without letting one failure hide another or leave work running. */
import { LoginFailed } from "./host-errors";
import { getErrorText, MigrationError, Refusal } from "./migration-error";
import type { Problem } from "./problem";

/** Like `Promise.all`, but waits for every promise and merges all refusals and failed logins into one {@link Refusal}. */
export async function gatherOrRefuse<T>(promises: readonly Promise<T>[]): Promise<T[]> {
  const values: T[] = [];
  const failures: unknown[] = [];
  for (const outcome of await Promise.allSettled(promises)) {
    if (outcome.status === "fulfilled") values.push(outcome.value);
    else failures.push(outcome.reason);
  }
  const refusals = failures.filter((failure) => failure instanceof Refusal || failure instanceof LoginFailed);
  if (refusals.length > 0) throw new Refusal(refusals.flatMap(({ problems }) => problems));
  if (failures.length > 0) throw failures[0];
  return values;
}

/** Like `Promise.all`, but waits for all, and then throws the error of the earliest one in the list that has failed. */
export async function gatherInOrder<T extends readonly unknown[] | []>(
  promises: T,
): Promise<{ -readonly [Index in keyof T]: Awaited<T[Index]> }> {
  const outcomes = await Promise.allSettled<unknown>(promises);
  for (const outcome of outcomes) if (outcome.status === "rejected") throw outcome.reason;
  return Promise.all(promises);
}

/** Returns the problems that `check` finds, or the problems of the Refusal that it throws. */
export async function collectRefusalProblems(check: () => Promise<readonly Problem[]>): Promise<Problem[]> {
  try {
    return [...(await check())];
  } catch (error) {
    if (error instanceof Refusal) return [...error.problems];
    throw error;
  }
}

/** Like `try` and `finally`, except that a failure of `undo` is added to that of `work`, instead of replacing it. */
export async function runAndUndo(work: () => Promise<unknown>, undo: () => Promise<unknown>): Promise<void> {
  await work().catch(async (workFailure: unknown) => {
    await undo().catch((undoFailure: unknown) => {
      throw addUndoFailure(workFailure, undoFailure);
    });
    throw workFailure;
  });
  await undo();
}

/** Words a failed undo. The error that made the undo necessary comes first, with its own code and advice. */
export function formatFailedUndo(workFailure: Error, undoFailure: string): string {
  return `${workFailure.message}\nUndoing it failed too: ${undoFailure}`;
}

function addUndoFailure(workFailure: unknown, undoFailure: unknown): unknown {
  // Any other error is a bug, and keeps its stack trace.
  if (!(workFailure instanceof MigrationError)) return workFailure;
  const text = formatFailedUndo(workFailure, getErrorText(undoFailure));
  return new MigrationError(workFailure.code, text, { cause: workFailure });
}
