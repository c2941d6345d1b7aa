/**
 * Makes the shell text that runs a command of the user. The shell reads it from standard input.
 *
 * The command is not among the arguments of any process. Otherwise a command such as `pkill -f QuorumPeerMain` would
 * also kill the shell that runs it.
 *
 * When the time is up, we stop the command and everything that it started, including what it started through sudo. A
 * server that has left the session, as daemons do, keeps running. The processes get three seconds to end after TERM.
 * Then we repeat KILL until none is left, for up to three more seconds: a process takes a moment to die, and it may have
 * started a child since we listed them. If one is left even then, the message says so.
 */
import { BEGIN, END } from "./output";
import { quote } from "./quote";

/** Starts the shell that reads {@link userCommand} from its standard input. */
export const READS_COMMAND = ["sh", "-c", 'eval "$(cat)"'] as const;

/** The exit code of a command that took too long. `timeout` uses the same one. */
export const TOO_LATE = 124;

/** How long it may take to stop a command after its time is over. */
export const ENDS_WITHIN_SECONDS = 10;

export interface UserCommandOptions {
  /** Identifies the marks around its output. */
  readonly mark: string;
  readonly seconds: number;
  /** Its "$1", "$2", … */
  readonly args: readonly string[];
  /** Shell text that runs first, for example to check the run's turn. It may open descriptor 9. */
  readonly enter?: string;
}

export function userCommand(text: string, { mark, seconds, args, enter = "" }: UserCommandOptions): string {
  return /* sh */ `set -- ${[mark, String(seconds), text, ...args].map(quote).join(" ")}
${BEGIN}
${enter}
${END_SESSION}
(
  trap 'kill $!; exit 0' TERM
  sleep "$2" & wait $! || exit 0
  trap '' TERM
  end_session TERM
  for signal in 0 KILL; do
    for pause in 0.05 0.2 0.75 1 1; do
      end_session $signal
      [ $left -gt 0 ] || exit 1
      sleep $pause
    done
  done
  end_session 0
  [ $left -gt 0 ] || exit 1
  exit 2
) > /dev/null 2>&1 < /dev/null 9>&- &
(eval "shift 3
$3") < /dev/null 9>&-
set -- "$1" "$2" $?
{ kill $!; wait $!; } 2>/dev/null
case $? in
  1) echo "It took longer than $2 s and was stopped." >&2; set -- "$1" "$2" ${TOO_LATE} ;;
  2) echo "It took longer than $2 s, and some of its processes could not be killed. Look for them with ps." >&2
    set -- "$1" "$2" ${TOO_LATE} ;;
esac
${END}
exit "$3"`;
}

/** For awk. It reads a line of /proc/PID/stat for each process: `PID (NAME) STATE PARENT GROUP SESSION …`. */
const OTHERS = `
{ sub(/[(].*[)]/, "-"); state[$1] = $3; parent[$1] = $4; session[$1] = $6 }
function descends(pid, from) { while (pid > 1 && pid != from) pid = parent[pid]; return pid == from }
END {
  for (pid in state)
    if (session[pid] == session[me] && state[pid] != "Z" && !descends(pid, me) && !descends(me, pid)) print pid
}`;

/**
 * Sends the signal $1 to all processes of this session, except the caller, its children and its parents. Sets `left` to
 * the number of processes that got it. Processes of another user were started by sudo, so sudo is used to stop them.
 * Without /proc (macOS), the signal goes to the process group.
 */
const END_SESSION = `
end_session() {
  left=0
  [ -r /proc/self/stat ] || { kill -s "$1" 0; return; }
  read -r me _ < /proc/self/stat
  # shellcheck disable=SC2013 # each line is one number
  for pid in $(cat /proc/[0-9]*/stat 2>/dev/null | awk -v me="$me" '${OTHERS}'); do
    left=$((left + 1))
    kill -s "$1" "$pid" || sudo -n kill -s "$1" "$pid"
  done
}`;
