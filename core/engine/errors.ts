/**
 * Errors for the user to read. Each names the place, what was found, what was expected and what to do next. They are
 * printed without a stack trace. Any other error is a bug in our code and keeps its trace.
 */

export interface Problem {
  /** Host, file or argument: `zk-new3`, `ck1:/etc/clickhouse-server/metrika.xml`, `hosts.zk3.connection.host`. */
  readonly where: string;
  readonly found: string;
  readonly expected: string;
  /** The next thing to do, as a sentence or a command. */
  readonly next: string;
}

/** Base of all errors that are for the user to read. */
export class UserError extends Error {
  // We do not use `ErrorOptions`, because programs that are compiled for ES2020 do not know it.
  constructor(message: string, options?: { readonly cause?: unknown }) {
    super(message, options);
    this.name = new.target.name;
  }
}

/** Nothing was changed, because the hosts or the arguments are not as the plan needs them. Holds all problems. */
export class Refusal extends UserError {
  constructor(readonly problems: readonly Problem[]) {
    super(problems.map(formatProblem).join("\n"));
  }
}

/** The host refused the connection, or stopped answering. */
export class HostUnreachable extends UserError {
  constructor(
    readonly host: string,
    readonly reason: string,
    readonly next: string,
  ) {
    super(`${host}: ${reason}. ${next}`);
  }
}

/** A host that is not, or no longer, in the arguments. We do nothing more there. */
export class UnknownHost extends Refusal {
  constructor(
    readonly host: string,
    known: readonly string[],
  ) {
    super([
      {
        where: host,
        found: "no host of that name",
        expected: `one of ${known.join(", ")}`,
        next: "Correct the name, or add the host.",
      },
    ]);
  }
}

/** A program on a host ended with a code that was not expected. */
export class CommandFailed extends UserError {
  readonly code: number;
  readonly output: string;

  constructor(
    readonly host: string,
    readonly command: string,
    { code, output }: { readonly code: number; readonly output: string },
  ) {
    super(`${host}: ${command} ended with exit code ${code}: ${lastLines(output) || "(no output)"}`);
    this.code = code;
    this.output = output;
  }
}

export function formatProblem(problem: Problem): string {
  return `${problem.where}: found ${problem.found}; expected ${problem.expected}. ${problem.next}`;
}

function lastLines(text: string): string {
  return text.trim().split("\n").slice(-6).join("\n");
}

/** Waits for all and returns their results. If some are refused, throws one refusal with all their problems. */
export async function gather<T>(asked: readonly Promise<T>[]): Promise<T[]> {
  const settled = await Promise.allSettled(asked);
  const failures = settled.flatMap((one) => (one.status === "rejected" ? [one.reason as unknown] : []));
  const refusals = failures.filter((failure) => failure instanceof Refusal);
  if (refusals.length > 0) throw new Refusal(refusals.flatMap(({ problems }) => problems));
  if (failures.length > 0) throw failures[0];
  return settled.flatMap((one) => (one.status === "fulfilled" ? [one.value] : []));
}

/** The host's answer; undefined when the host cannot be reached. */
export async function ifReachable<T>(asked: Promise<T>): Promise<T | undefined> {
  try {
    return await asked;
  } catch (error) {
    if (error instanceof HostUnreachable) return undefined;
    throw error;
  }
}

/** The host's answer; undefined when the host is no longer in the arguments. */
export async function ifDeclared<T>(ask: () => Promise<T>): Promise<T | undefined> {
  try {
    return await ask();
  } catch (error) {
    if (error instanceof UnknownHost) return undefined;
    throw error;
  }
}

/**
 * Whether something failed on a consumer's host only because the user has removed that host from the arguments. The run
 * then goes on without it. A server of an ensemble cannot be removed: an ensemble with other addresses is another
 * migration.
 */
export function isTakenOut(failure: Error, host: string): boolean {
  return failure instanceof UnknownHost && failure.host === host;
}
