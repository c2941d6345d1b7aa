/**
 * The one way to ask hosts that may fail. A failure becomes an unknown fact that keeps its cause, so that the caller has to
 * decide what it means. A caller that cannot go on without the answer awaits the request itself, and lets it throw.
 *
 * `unknown-answers.ts` turns the failures into problems and warnings for the operator.
 */
import { requestEach } from "./concurrently";
import { getFailureReason, MigrationError, type FailureCause } from "./errors";
import type { Fact, KnownFact } from "./fact";

export interface FailedRequest {
  readonly state: "unknown";
  readonly cause: FailureCause;
  /** The error's text, without the host's name and without advice. */
  readonly reason: string;
  readonly error: MigrationError;
}

/** The {@link Fact} that a request yields. A request that finds nothing has the known value undefined. */
export type Answer<T> = KnownFact<T> | FailedRequest;

/** Each host or server with its answer, in the order in which they were given. */
export type Answers<Asked, T> = readonly (readonly [Asked, Answer<T>])[];

/**
 * An option for {@link ask} and {@link askEach}. A host that does not answer still yields an unknown fact, but if the
 * host works and the request itself fails (the cause `failed`), the error is thrown.
 */
export const RETHROW_FAILED = { rethrowsFailed: true };

/** The `zk1: ` that begins an error's text, and the full stop that ends it. */
const HOST_PREFIX_OR_FULL_STOP = /^[\w.-]+: |\.$/g;

/**
 * Awaits a request, and returns its value or its failure.
 * @throws any error that is not a {@link MigrationError}, because that is a bug
 */
export async function ask<T>(request: Promise<T>, { rethrowsFailed = false } = {}): Promise<Answer<T>> {
  try {
    return { state: "known", value: await request };
  } catch (error) {
    if (!(error instanceof MigrationError)) throw error;
    const cause = error.failureCause;
    if (rethrowsFailed && cause === "failed") throw error;
    const reason = getFailureReason(error).replace(HOST_PREFIX_OR_FULL_STOP, "");
    return { state: "unknown", cause, reason, error };
  }
}

/** Asks all hosts or servers concurrently, as {@link ask} does. */
export function askEach<Asked, T>(
  hosts: readonly Asked[],
  request: (host: Asked) => Promise<T>,
  options?: typeof RETHROW_FAILED,
): Promise<Answers<Asked, T>> {
  return requestEach(hosts, (host) => ask(request(host), options));
}

/** Tells the unknown fact of a failed request, which has a cause, from any other fact. */
export function isFailedRequest(fact: Fact<unknown>): fact is FailedRequest {
  return "cause" in fact;
}

/** Whether the failure is one that a dead host causes. A host that is slow, or refuses the login, is alive. */
export function mayBeDown({ cause }: FailedRequest): boolean {
  return cause === "unreachable" || cause === "disconnected";
}

/** Whether the value was observed and passes the test, which by default is that it is truthy. */
export function isConfirmed<T>(fact: Fact<T>, test: (value: T) => boolean = Boolean): boolean {
  return fact.state === "known" && test(fact.value);
}

/** The hosts whose answer {@link isConfirmed}. */
export function selectConfirmed<Asked, T>(answers: Answers<Asked, T>, test?: (value: T) => boolean): Asked[] {
  return answers.filter(([, fact]) => isConfirmed(fact, test)).map(([host]) => host);
}

/** The hosts whose answer is unknown, or fails the test. */
export function selectUnconfirmed<Asked, T>(
  answers: Answers<Asked, T>,
  test?: (value: T) => boolean,
): Asked[] {
  return answers.filter(([, fact]) => !isConfirmed(fact, test)).map(([host]) => host);
}

/** The hosts whose request has failed. */
export function selectUnknown<Asked>(answers: Answers<Asked, unknown>): Asked[] {
  return selectUnconfirmed(answers, () => true);
}

/** The values that were observed. They can prove that something exists, but never that it does not. */
export function listEvidence<T>(answers: Answers<unknown, T>): T[] {
  return answers
    .map(([, answer]) => answer)
    .filter((answer) => answer.state === "known")
    .map(({ value }) => value);
}

/**
 * Returns the value, or `assumed` if it is unknown. Use this only if the assumption is the cautious one, or if no decision
 * depends on the value.
 */
export function assumeIfUnknown<T, Assumed>(answer: Answer<T>, assumed: Assumed): T | Assumed {
  return answer.state === "known" ? answer.value : assumed;
}

/**
 * Awaits work that nothing depends on, or that a later run repeats. If it fails, logs that it was skipped, and why.
 * @param description a gerund phrase, such as `removing the forwarding on zk1`
 */
export async function runOrSkip(
  description: string,
  work: Promise<unknown>,
  log: (line: string) => void,
): Promise<void> {
  const outcome = await ask(work);
  if (outcome.state === "unknown") log(`Skipped ${description}: ${outcome.reason}.`);
}
