/**
 * Tells the operator that a check could not run, because its request to a host has failed (`ask.ts`). If the operation needs the
 * answer, that is a problem. If it can go on without the answer, that is a warning.
 *
 * The `subject` of each function names what was to be checked, as a noun phrase such as `its firewall rules`.
 *
 * A request fails with one of these errors, each of which carries its advice in another place:
 *
 * | error                                | what has happened                                     | advice                   |
 * | ------------------------------------ | ----------------------------------------------------- | ------------------------ |
 * | `LoginFailed`, `Refusal`             | the cause is known, such as a wrong host key          | complete `problems`      |
 * | any other {@link HostUnreachable}    | no complete answer came, from the host or its server  | the sentence `fix`       |
 * | `CommandFailed` and others           | the host has run the command, and that has failed     | sometimes, in `advice`   |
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
    const { clause, fix } = explainInWarning(failure);
    const warning = `${name}: ${subject} could not be checked, because ${clause}.`;
    return fix === undefined ? warning : `${warning} ${fix}`;
  });
}

/** Formats why a request has failed, as a clause for a warning. */
export function formatCause(failure: FailedRequest): string {
  return explainInWarning(failure).clause;
}

/**
 * `pulumi up` compares its warnings with those of the preview, so a warning must have the same text in both. An error's own reason
 * and fix are therefore quoted only if they do not vary. A network error, a timeout or a command's output may differ between two
 * attempts, and is replaced with a general reason.
 */
function explainInWarning({ cause, reason, error }: FailedRequest): {
  readonly clause: string;
  readonly fix?: string;
} {
  const hasFixedWording = error instanceof HostUnreachable && CAUSES_WITH_FIXED_WORDING.includes(cause);
  if (hasFixedWording) return { clause: reason, fix: error.fix };
  return { clause: GENERAL_REASONS[cause] };
}

/** With these causes, the host itself was reached, and a {@link HostUnreachable} says the same in every attempt. */
const CAUSES_WITH_FIXED_WORDING: readonly FailureCause[] = [
  // "zk1 refuses the login of root"
  "login",
  // The host cannot connect to the port of its own ZooKeeper server.
  "server",
  // "`cat` printed more than 64 MiB"
  "failed",
];

const GENERAL_REASONS: Readonly<Record<FailureCause, string>> = {
  unreachable: "the host cannot be reached",
  disconnected: "the connection to the host was lost",
  login: "the login fails",
  timeout: "the host answers too slowly",
  server: "its server does not answer",
  failed: "a command fails",
};

/** Lists the hosts whose request has failed, in their order. */
export function listFailures(answers: Answers<Named, unknown>): { name: string; failure: FailedRequest }[] {
  const failures = [];
  for (const [{ name }, answer] of answers) {
    if (answer.state === "unknown") failures.push({ name, failure: answer });
  }
  return failures;
}
