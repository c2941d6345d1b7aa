/**
 * Recognizes a user's start or stop command that calls `systemctl`, `supervisorctl` or `zkServer.sh`, so that
 * `command-mismatch.ts` can test it. A command that only a shell could interpret is not recognized, because a working
 * command must never be refused. Pure.
 */
import {
  areLiteralArgs,
  hasSeveralLines,
  parseShellCommands,
  type CommandWords,
} from "./parse-shell-commands";

/** A command such as `sudo -n systemctl stop zookeeper`, split at the program that controls the server. */
export interface ControlCommand {
  readonly words: CommandWords;
  /** The words before that program, such as `sudo -n`. */
  readonly prefix: readonly string[];
  readonly program: string;
  readonly args: readonly string[];
}

/** Programs that may precede the actual command, as in the commands that `init` writes. */
const PREPARATIONS = ["cd", "install"];

/** An assignment such as `ZOOCFGDIR=…`, or a command substitution. Either may select another configuration. */
const DEPENDS_ON_ENVIRONMENT = /\b[A-Z_]+=|\$\(/;

const CONTROL_PROGRAM = /(^|\/)(systemctl|supervisorctl|zkServer\.sh)$/;

/** @returns undefined unless the text is a single command without variables, which calls one of the three programs */
export function parseControlCommand(text: string): ControlCommand | undefined {
  // For a text of several lines, the parser finds only the first program, without its arguments.
  if (hasSeveralLines(text)) return undefined;
  const [words, ...laterCommands] = parseShellCommands(text).filter(
    ([program]) => !PREPARATIONS.includes(program),
  );
  if (!words || laterCommands.length > 0) return undefined;
  if (!areLiteralArgs(words) || DEPENDS_ON_ENVIRONMENT.test(text)) return undefined;
  const programIndex = words.findIndex((word) => CONTROL_PROGRAM.test(word));
  if (programIndex === -1) return undefined;
  const [program = "", ...args] = words.slice(programIndex);
  return { words, prefix: words.slice(0, programIndex), program, args };
}

/**
 * Whether the program runs on the host itself: directly, or through `sudo` or `runuser`. Behind any other prefix, such
 * as `docker exec`, its answers would be about other files and pids.
 */
export function runsOutsideContainer({ prefix }: ControlCommand): boolean {
  const [wrapper] = prefix;
  if (wrapper === undefined) return true;
  const changesOnlyUser = wrapper === "runuser" || wrapper === "sudo";
  const entersContainer = /\b(docker|podman)\b/.test(prefix.join(" "));
  return changesOnlyUser && !entersContainer;
}
