/**
 * Interprets what the host of a Pegasus meta server replies when its detached restart command (`restart-command.ts`) is
 * launched or signalled, and words the failures of that command. Pure.
 *
 * The first line of a reply is a state or a result. A failure has its details on the following lines, as the header of
 * `scripts/restart-meta.sh` lists them.
 */
import { formatOutputTail, MigrationError } from "../../engine/errors";
import { START_TIMEOUT_SECONDS, STOP_TIMEOUT_SECONDS } from "./restart-command";

export type RestartReply =
  /** No restart command has received the signal. */
  | { readonly kind: "no command" }
  /** The command is running. This is the only other reply to the signal `look`. */
  | { readonly kind: "running" }
  /** The command has stopped the server, and waits for signals. */
  | { readonly kind: "waiting" }
  /** The command has ended without a failure. */
  | { readonly kind: "done" }
  | RestartFailure;

interface RestartFailure {
  readonly kind: "failed";
  /** Such as `not stopped`. */
  readonly result: string;
  readonly details: readonly string[];
}

export function parseRestartReply(output: string): RestartReply {
  const [firstLine = "", ...details] = output.split("\n");
  switch (firstLine) {
    case "none":
      return { kind: "no command" };
    case "busy":
      return { kind: "running" };
    case "waits":
      return { kind: "waiting" };
    case "done":
      return { kind: "done" };
    default:
      return { kind: "failed", result: firstLine, details };
  }
}

/** The server's port, and the user's commands. */
interface Service {
  readonly port: number;
  readonly start: string;
  readonly stop: string;
}

export function restartFailedError(host: string, service: Service, failure: RestartFailure): MigrationError {
  return new MigrationError("pegasus-meta-service-failed", `${host}: ${describeFailure(service, failure)}`);
}

function describeFailure({ port, start, stop }: Service, { result, details }: RestartFailure): string {
  switch (result) {
    case "not stopped":
      return `still runs ${STOP_TIMEOUT_SECONDS} s after "${stop}": ${details.join("; ")}. That command must stop the Pegasus meta server. Correct it, or stop the meta server by hand, and run the same command again.`;
    case "not started": {
      const [exitCode, ...printed] = details;
      return `"${start}" ended with exit code ${exitCode}, expected 0. ${formatPrinted(printed)}\nThat command must start the Pegasus meta server. Fix the cause, and run the same command again.`;
    }
    case "too slow":
      return `"${start}" did not end within ${START_TIMEOUT_SECONDS} s. It must leave the meta server running in the background. Correct it, and run the same command again. ${formatPrinted(details)}`;
    case "not listening":
      return `the meta server does not listen on port ${port}, ${START_TIMEOUT_SECONDS} s after "${start}". Fix the cause that its log shows, and run the same command again. ${formatPrinted(details)}`;
    default:
      return `the command that stops and starts the meta server has ended without a result (${[result, ...details].join("\n")}). Something may have killed it. Run the same command again.`;
  }
}

function formatPrinted(lines: readonly string[]): string {
  return `It printed: ${formatOutputTail(lines.join("\n"))}`;
}
