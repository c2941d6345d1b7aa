/**
 * The shell text around every command: it prints marks before and after the command's output, and checks that it is
 * still this run's turn on the host.
 *
 * That shell runs until the command ends, and holds the lock of the turn in the meantime.
 */
import { BEGIN, END, newMark } from "../output";
import { READS_COMMAND, userCommand } from "../user-command";
import { quote, abbreviateCommand } from "../quote";

export interface Framed {
  readonly argv: readonly string[];
  /** Identifies the marks. */
  readonly mark: string;
  /** The command as messages show it. */
  readonly said: string;
}

/** @param turn the file and the owner of a turn: the command then runs only in that turn */
export function frame(argv: readonly string[], turn?: readonly [string, string]): Framed {
  const [program] = argv;
  if (!program || program.startsWith("-")) throw new TypeError(`not a program: ${JSON.stringify(program)}`);
  const mark = newMark();
  const text = turn ? IN_TURN : ALONE;
  return {
    argv: ["sh", "-c", text, "sh", mark, ...(turn ?? []), ...argv],
    mark,
    said: abbreviateCommand(argv),
  };
}

export interface UserCommandFrame {
  readonly args: readonly string[];
  readonly seconds: number;
  readonly turn?: readonly [string, string];
}

/** For a command of the user. The shell reads its text from standard input. */
export function frameUserCommand(
  text: string,
  { args, seconds, turn }: UserCommandFrame,
): Framed & { readonly stdin: string } {
  const mark = newMark();
  const enter = turn && `enter() {${ENTER}}\nenter ${turn.map(quote).join(" ")}`;
  const stdin = userCommand(text, { mark, seconds, args, enter });
  return { argv: READS_COMMAND, mark, said: abbreviateCommand(["sh", "-c", text]), stdin };
}

/** For scripts: $1 file, $2 owner. From here on, descriptor 9 holds the lock. */
export const ENTER = `
exec 9>>"$1"
flock -s 9 || exit 1
read -r owner < "$1" || :
[ "$owner" = "$2" ] || { echo "another run has started on this host: $owner" >&2; exit 75; }
`;

/** Servers must be able to read what we make, whatever the login has set. What is secret gets its mode by itself. */
const UMASK = "umask 022";

/** `exec` runs the program, not a shell built-in of the same name. */
const ALONE = `
${BEGIN}
${UMASK}
(shift; exec "$@")
set -- "$1" $?
${END}
exit "$2"`;

/** The command must not inherit the lock: a server that it starts would hold it forever. */
const IN_TURN = `
${BEGIN}
${UMASK}
enter() {${ENTER}}
enter "$2" "$3"
(shift 3; exec "$@") 9>&-
set -- "$1" $?
${END}
exit "$2"`;
