/**
 * Errors for the user to read. Each names the place, what was found, what was expected and what to do next, and ends
 * with its code. They are printed without a stack trace. Any other error is a bug in our code and keeps its trace.
 */

/**
 * Names one kind of problem or error, for searching and for tests: `source-member-undeclared`. Write it as a literal, in
 * one place only. `npm run reference` lists them in docs/codes.md; scripts/reference/codes.ts says which forms it finds.
 */
export type ErrorCode = `${string}-${string}`;

/** A reason to refuse. */
export interface Problem {
  readonly code: ErrorCode;
  /** Host, file or argument: `zk-new3`, `ck1:/etc/clickhouse-server/metrika.xml`, `hosts.zk3.connection.host`. */
  readonly where: string;
  readonly found: string;
  readonly expected: string;
  /** The next thing to do, as a sentence or a command. */
  readonly fix: string;
}

/**
 * Defines a problem beside its check. One that a check makes in a single expression may be a literal with a `code`.
 * @example
 * const noJava = defineProblem("java-missing", (host: string) => ({
 *   where: host, found: "no java", expected: "Java 8 or newer", fix: "Install it.",
 * }));
 */
export function defineProblem<Args extends unknown[]>(
  code: ErrorCode,
  describe: (...args: Args) => Omit<Problem, "code">,
): (...args: Args) => Problem {
  return (...args) => ({ ...describe(...args), code });
}

// Not `ErrorOptions`, because programs that are compiled for ES2020 do not know it.
interface Details {
  readonly cause?: unknown;
  readonly problems?: readonly Problem[];
  readonly step?: string;
}

/**
 * Base of all errors that are for the user to read. A code follows the sentences that it stands for. So an error that
 * adds lines to its cause shows both codes, and one that only adds a place in front passes on the code of its cause.
 */
export class MigrationError extends Error {
  /** Empty, unless this is a {@link Refusal} or a step that was refused. */
  readonly problems: readonly Problem[];
  /** Id of the step that failed. */
  readonly step?: string;

  constructor(
    readonly code: ErrorCode,
    text: string,
    details?: Details,
  ) {
    super(withCode(text, code), details);
    this.name = new.target.name;
    this.problems = details?.problems ?? [];
    this.step = details?.step;
  }

  /** The message without the code at its end, for quoting it where the code would not help the user. */
  get text(): string {
    return this.message.replace(new RegExp(`\\s\\[${this.code}\\]$`), "");
  }
}

/** {@link MigrationError.text}, or the message of any other error. */
export function textOf(error: unknown): string {
  if (error instanceof MigrationError) return error.text;
  return error instanceof Error ? error.message : String(error);
}

function withCode(text: string, code: ErrorCode): string {
  if (text.endsWith(`[${code}]`)) return text;
  // An indented line is a command to copy, so nothing is added to it.
  return `${text}${/\n .*$/.test(text) ? "\n" : " "}[${code}]`;
}

/**
 * Nothing was changed, because the hosts or the arguments are not as the plan needs them. Holds all problems, one on each
 * line, and has the code of the last.
 */
export class Refusal extends MigrationError {
  constructor(problems: readonly Problem[]) {
    super(problems.at(-1)?.code ?? "refused-without-problem", problems.map(formatProblem).join("\n"), {
      problems,
    });
  }
}

interface Unreachable {
  readonly code: ErrorCode;
  readonly reason: string;
  readonly fix: string;
}

/** The host refused the connection, or stopped answering. */
export class HostUnreachable extends MigrationError {
  readonly reason: string;
  readonly fix: string;

  constructor(
    readonly host: string,
    { code, reason, fix }: Unreachable,
  ) {
    super(code, `${host}: ${reason}. ${fix}`);
    this.reason = reason;
    this.fix = fix;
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
        code: "host-not-declared",
        where: host,
        found: "no host of that name",
        expected: `one of ${known.join(", ")}`,
        fix: "Correct the name, or add the host.",
      },
    ]);
  }
}

/** What a command printed: one text, or one text for each stream. */
type CommandOutput = string | readonly string[];

/** A program on a host ended with a code that was not expected. */
export class CommandFailed extends MigrationError {
  readonly exitCode: number;
  readonly output: string;

  constructor(
    readonly host: string,
    readonly command: string,
    { code, output }: { readonly code: number; readonly output: CommandOutput },
  ) {
    super("command-failed", `${host}: ${command} ended with exit code ${code}: ${formatOutput(output)}`);
    this.exitCode = code;
    this.output = [output].flat().filter(Boolean).join("\n");
  }
}

export function formatProblem({ code, where, found, expected, fix }: Problem): string {
  return withCode(`${where}: found ${found}; expected ${expected}. ${fix}`, code);
}

/** `a, b and 3 more` */
export function formatSome(items: readonly string[], limit: number): string {
  const more = items.length > limit ? ` and ${items.length - limit} more` : "";
  return items.slice(0, limit).join(", ") + more;
}

const SHOWN_OUTPUT_LINES = 6;

/** Returns the end of each stream for an error message, so that warnings on one cannot hide the cause on the other. */
export function formatOutput(output: CommandOutput): string {
  const ends = [output].flat().map((text) => text.trim().split("\n").slice(-SHOWN_OUTPUT_LINES).join("\n"));
  return ends.filter(Boolean).join("\n") || "(no output)";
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

/** Like {@link ifReachable}, and also undefined if the login is refused. For a look before the check that reports both. */
export async function ifLoggedIn<T>(asked: Promise<T>): Promise<T | undefined> {
  try {
    return await ifReachable(asked);
  } catch (error) {
    if (error instanceof Refusal) return undefined;
    throw error;
  }
}
