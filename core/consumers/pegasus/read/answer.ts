/**
 * What a Pegasus shell can return: an answer, or one of the reasons why there is none.
 *
 * The shell ends with exit code 0 even after an error, so the exit code alone decides nothing. `shell.ts` judges the
 * text. We distinguish the reasons because each needs a different reaction: ERR_UNDER_RECOVERY means that we must wait,
 * USAGE is our own mistake, and an abort is a problem of the machine.
 */
import { MigrationError } from "../../../engine/errors";

/** Why there is no answer. `says` has the shell's own words, on one line. */
export type ShellFailure =
  /** A meta server answered with an error code, or could not be asked (ERR_NETWORK_FAILURE, ERR_TIMEOUT). */
  | { readonly kind: "server-error"; readonly code: string; readonly text: string }
  /** The shell did not accept the arguments. */
  | { readonly kind: "usage"; readonly text: string }
  /** The shell does not know the command. Pegasus 2.6 then aborts while it prints its help. */
  | { readonly kind: "unknown-command"; readonly text: string }
  /** The shell refused before it asked a server: for example, a file is missing or a node does not resolve. */
  | { readonly kind: "refused-locally"; readonly text: string }
  /** The shell ended before it was done: an assertion, a signal, a time limit. */
  | { readonly kind: "aborted"; readonly exitCode: number; readonly text: string }
  /** What ran was not a Pegasus shell, for example because the path is wrong or a library is missing. */
  | { readonly kind: "not-a-shell"; readonly exitCode: number; readonly text: string }
  /** Every meta server is stopped: the shell was not run. */
  | { readonly kind: "nobody-to-ask" }
  /** An answer, but not to this command. */
  | { readonly kind: "unreadable"; readonly text: string };

/** What the shell says about itself before it answers. */
export interface Preamble {
  /** For example "2.6.0-SNAPSHOT". */
  readonly version: string;
  readonly clusterName?: string;
  /** Meta servers that the shell will ask, as `host:port`. */
  readonly metaServers: readonly string[];
}

export type ShellAnswer<T> =
  | { readonly ok: true; readonly value: T; readonly preamble: Preamble }
  | { readonly ok: false; readonly failure: ShellFailure };

/** The text is complete, but it is not what the command prints. Thrown by every reader in this folder. */
export class UnreadableAnswer extends MigrationError {
  constructor(
    readonly expected: string,
    readonly found: string,
  ) {
    super("pegasus-answer-unreadable", `expected ${expected}, found ${shorten(found)}`);
  }
}

/** Describes the failure in one line. */
export function formatShellFailure(failure: ShellFailure): string {
  switch (failure.kind) {
    case "server-error":
      return failure.text.includes(failure.code) ? failure.text : `${failure.code}: ${failure.text}`;
    case "usage":
      return `the shell did not accept the arguments: ${failure.text}`;
    case "unknown-command":
      return `the shell does not know the command: ${failure.text}`;
    case "refused-locally":
      return `the shell refused: ${failure.text}`;
    case "aborted":
      return `the shell ended early with exit code ${failure.exitCode}: ${failure.text}`;
    case "not-a-shell":
      return `no Pegasus shell ran (exit code ${failure.exitCode}): ${failure.text}`;
    case "nobody-to-ask":
      return "no meta server runs";
    case "unreadable":
      return `the shell's answer cannot be read: ${failure.text}`;
  }
}

/** Puts text on one line of at most 200 characters. */
export function shorten(text: string): string {
  const line = text.trim().replace(/\s+/g, " ");
  if (line === "") return "nothing";
  return line.length > 200 ? `${line.slice(0, 199)}…` : line;
}
