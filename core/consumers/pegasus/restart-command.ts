/**
 * The detached command that stops a meta server, waits, and starts it again, and the scripts that talk to it.
 *
 * It starts the meta with config.ini as it is then, like a boot of the host. So it decides nothing: until we edit that
 * file, the meta comes back on the ensemble that it left.
 *
 * It has its own session, so it outlives the SSH connection. It is read from standard input, so the user's commands are
 * in no process's arguments and in no file. We talk to it through files in its folder:
 *
 * - `runs` is locked for as long as it runs.
 * - We make `hold` (it waits anew), `go` (it starts the meta now) and `cancel` (it ends without a start).
 * - It makes `waits`, `starts` and, at its end, `result`.
 */
import { join } from "node:path";
import { quote } from "../../host/quote";
import { readShellText } from "../../host/script";

/**
 * How long it waits without a word from us. Pulumi needs some of this between the move and the repointing. If it needs
 * more, the meta is stopped once more, and what it wrote is copied.
 */
export const PATIENCE_SECONDS = 5;
/** A meta ends 40 ms after its SIGTERM. The rest is for anything else that the user's command does. */
export const STOP_SECONDS = 30;
/** For the user's command, and again until the meta listens. */
export const START_SECONDS = 60;
/** The longest that it runs if nobody holds it. */
export const LONGEST_SECONDS = 2 * STOP_SECONDS + PATIENCE_SECONDS + 2 * START_SECONDS;

/** A copy of config.ini in its folder, made if it starts the meta because we were silent. */
export const CAME_BACK_WITH = "came-back-with.ini";

export type Task = "start" | "stop and start" | "stop and wait";

/** `hold again` and `look` never wait. The others wait until a stop or a start that is under way has ended. */
export type Word = "hold" | "hold again" | "go" | "cancel" | "look";

export function commandFor(
  folder: string,
  task: Task,
  meta: { readonly port: number; readonly path: string; readonly start: string; readonly stop: string },
): string {
  const { port, path, start, stop } = meta;
  return `set -- ${[folder, task, String(port), path, start, stop].map(quote).join(" ")}\n${RESTART}`;
}

/** $1 folder $2 task $3 port $4 config.ini $5 start $6 stop. Descriptor 8 is the lock, which no server may inherit. */
const RESTART = `
${readShellText(join(__dirname, "../../zookeeper/server/stop-server.sh"))}
${readShellText(join(__dirname, "../../host/relay-output.sh"))}
${readShellText(join(__dirname, "../../zookeeper/server/await-stop-command.sh"))}
folder=$1
end() { printf '%s\\n' "$@" > "$folder/result"; exit 0; }
# Hundredths of a second since the boot. Nobody sets this clock.
clock() { read -r now _ < /proc/uptime; now=\${now%.*}\${now#*.}; }

if [ "$2" != start ]; then
  # A meta that we did not stop is not ours to start.
  [ "$2" = "stop and start" ] || [ -n "$(listening "$3")" ] || end done
  left=$(exec 2>&1 8>&-; stop_server "$3" "$6" ${STOP_SECONDS} "" "" detach)
  [ -z "$left" ] || end "not stopped" "$left"
fi

silent=
if [ "$2" = "stop and wait" ]; then
  clock; heard=$now
  touch "$folder/waits"
  until [ -e "$folder/go" ]; do
    [ ! -e "$folder/cancel" ] || end done
    clock
    [ ! -e "$folder/hold" ] || { rm -f "$folder/hold"; heard=$now; }
    [ $((now - heard)) -lt ${PATIENCE_SECONDS * 100} ] || { silent=yes; break; }
    sleep 0.05
  done
fi

touch "$folder/starts"
await_stop_command "$3" || end "not stopped" "the command itself has not ended"
[ -z "$(listening "$3")" ] || end done
[ -z "$silent" ] || { (umask 077; cat "$4" > "$folder/${CAME_BACK_WITH}"); sync "$folder/${CAME_BACK_WITH}"; }
start_meta() { printf '%s' "$1" | timeout -k 3 ${START_SECONDS} sh -c 'eval "$(cat)" < /dev/null'; }
output=$(exec 8>&-; relay_output start_meta "$5")
code=$?
[ $code != 124 ] || end "too slow" "$output"
[ $code = 0 ] || end "not started" $code "$output"
clock; began=$now
until [ -n "$(listening "$3")" ]; do
  clock
  [ $((now - began)) -lt ${START_SECONDS * 100} ] || end "not listening" "$output"
  sleep 0.05
done
end done`;

/** For scripts whose $1 is the folder. */
const ASK = `
folder=$1
runs() { [ -e "$folder/runs" ] && ! flock -n -s "$folder/runs" true; }
waits() { [ -e "$folder/waits" ] && [ ! -e "$folder/starts" ]; }
result() { cat "$folder/result" 2>/dev/null || echo "it has ended"; }`;

/** $1 folder $2 task $3 the command. Prints `waits` once it does, or else its result. */
export const LAUNCH = `
${ASK}
rm -rf "$1" && mkdir -p -m 0700 "\${1%/*}" "$1" || exit 1
exec 8> "$1/runs"
flock 8 || exit 1
(exec > /dev/null 2>&1; printf '%s' "$3" | setsid sh -c 'eval "$(cat)"') &
exec 8>&-
while runs; do
  ! waits || { echo waits; exit 0; }
  sleep 0.02
done
result`;

/**
 * $1 folder $2 word. Prints nothing if the command does not run. Otherwise prints `waits` or `busy`, or its result once
 * it has ended: `done`, or a failure with details on the next lines.
 */
export const TELL = `
${ASK}
runs || exit 0
case $2 in
  look) echo busy; exit 0 ;;
  "hold again") ! waits || { touch "$1/hold" && echo waits; }; exit ;;
  *) touch "$1/$2" || exit 1 ;;
esac
while runs; do
  # Once it has taken the file away, it has heard us.
  [ "$2" != hold ] || [ -e "$1/hold" ] || ! waits || { echo waits; exit 0; }
  sleep 0.02
done
result`;
