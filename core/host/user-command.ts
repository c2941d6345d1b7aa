/**
 * Builds the shell text that runs a user's command. The shell reads it from standard input.
 *
 * The command is not among the arguments of any process. Otherwise a command such as `pkill -f QuorumPeerMain` would
 * also kill the shell that runs it.
 *
 * When the time is up, we stop the command and everything that it started, including what it started through sudo. A
 * server that has left the session, as daemons do, keeps running. The processes get three seconds to end after TERM.
 * Then we repeat KILL until none is left, for up to three more seconds: a process takes a moment to die, and it may
 * have started a child since we listed them. The error message reports any process that survives.
 */
import { join } from "node:path";
import { quote } from "./quote";
import { readShellText } from "./script";

/** Starts the shell that reads {@link renderUserCommand} from its standard input. */
export const STDIN_SHELL_ARGV = ["sh", "-c", 'eval "$(cat)"'] as const;

/** How long it may take to stop a command after its time is over. */
export const KILL_GRACE_SECONDS = 10;

export interface UserCommandOptions {
  /** Identifies the marks around its output. */
  readonly mark: string;
  readonly seconds: number;
  /** The command's positional parameters. */
  readonly args: readonly string[];
  /** Shell text that runs first, for example to check the host lock. It may open descriptor 9. */
  readonly enter?: string;
}

export function renderUserCommand(
  text: string,
  { mark, seconds, args, enter = "" }: UserCommandOptions,
): string {
  const words = [mark, String(seconds), enter, text, ...args].map(quote).join(" ");
  return `set -- ${words}\n${readShellText(join(__dirname, "scripts/user-command.sh"))}`;
}
