/**
 * Tells the operator that a check could not run, because its request to a host has failed (`ask.ts`). If the operation needs the
 * answer, that is a problem. If it can go on without the answer, that is a warning.
 *
 * The `subject` of each function names what was to be checked, as a noun phrase such as `its firewall rules`.
 *
 * Despite its name, {@link HostUnreachable} is the error of every request that got no complete answer. That includes a host
 * that answers but refuses the login.
 */
import { askEach, listEvidence, type Answers, type FailedRequest } from "./ask";
import { HostUnreachable, type FailureCause, type MigrationError, type Problem } from "./errors";
import { advise, repair, SAME_COMMAND } from "./remedy";

interface Named {
  readonly name: string;
}

/** Runs a check on each host. A host on which it cannot run gets an {@link unobservedProblem}. */
export async function checkEach<Asked extends Named>(
  hosts: readonly Asked[],
  subject: string,
  check: (host: Asked) => Promise<readonly Problem[]>,
): Promise<Problem[]> {
  const answers = await askEach(hosts, check);
  return [...listEvidence(answers).flat(), ...reportUnknown(answers, subject)];
}

/** Returns an {@link unobservedProblem} for each host whose answer is unknown. */
export function reportUnknown(answers: Answers<Named, unknown>, subject: string): Problem[] {
  return listFailures(answers).map(({ name, failure }) => unobservedProblem(name, subject, failure));
}

/**
 * Returns the problem that reports a failed request. If the error brings a problem of its own, as a failed login does, returns
 * that problem instead.
 */
export function unobservedProblem(host: string, subject: string, { reason, error }: FailedRequest): Problem {
  const [specificProblem] = error.problems;
  if (specificProblem) return specificProblem;
  return {
    code: "host-not-observed",
    where: host,
    message: `${subject} could not be checked: ${reason}.`,
    ...advise`${repair([host], chooseFix(error))} Then run ${SAME_COMMAND} again.`,
  };
}

function chooseFix(error: MigrationError): string {
  if (error instanceof HostUnreachable) return error.fix;
  // A failed command may bring advice, such as to free disk space. That text begins with a line break, which is not wanted here.
  const [advice] = error.advice;
  if (advice) return advice.fix.trim();
  return "Fix that on the host.";
}

/** Returns a warning for each host whose answer is unknown. */
export function warnOfUnknown(answers: Answers<Named, unknown>, subject: string): string[] {
  return listFailures(answers).map(({ name, failure }) => {
    const warning = `${name}: ${subject} could not be checked, because ${formatCause(failure)}.`;
    return hasStableReason(failure) ? `${warning} ${failure.error.fix}` : warning;
  });
}

/**
 * Formats why a request has failed, as a clause for a warning. `pulumi up` compares its warnings with those of the preview, so
 * the clause must be the same in both. A reason that may differ between two attempts is therefore replaced with a general one.
 */
export function formatCause(failure: FailedRequest): string {
  if (hasStableReason(failure)) return failure.reason;
  return GENERAL_REASONS[failure.cause];
}

const GENERAL_REASONS: Readonly<Record<FailureCause, string>> = {
  unreachable: "the host cannot be reached",
  disconnected: "the connection to the host was lost",
  login: "the login fails",
  timeout: "the host answers too slowly",
  server: "its server does not answer",
  failed: "a command fails",
};

/**
 * Whether the error's own reason will be the same in the next attempt. That holds for a {@link HostUnreachable} from a host
 * that has answered. A network error, a timeout and a command's output may differ each time.
 */
function hasStableReason(
  failure: FailedRequest,
): failure is FailedRequest & { readonly error: HostUnreachable } {
  const { cause, error } = failure;
  const hasHostAnswered = cause === "login" || cause === "server" || cause === "failed";
  return error instanceof HostUnreachable && hasHostAnswered;
}

/** Lists the hosts whose request has failed, in their order. */
export function listFailures(answers: Answers<Named, unknown>): { name: string; failure: FailedRequest }[] {
  const failures = [];
  for (const [{ name }, answer] of answers) {
    if (answer.state === "unknown") failures.push({ name, failure: answer });
  }
  return failures;
}
