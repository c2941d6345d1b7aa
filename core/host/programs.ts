/** Finds the processes of a host that are connected to some ports, also those in containers. */
import { posix } from "node:path";
import type { Host } from "./contract";
import { firstAndRest, look } from "./look";
import { readEnd, type End } from "./sockets";

export interface Program {
  readonly pid: number;
  /** `clickhouse-server`. For Java, its main class or jar. It is safe to print: it never has other arguments. */
  readonly name: string;
  readonly user: string;
  /** Its command line, which may hold secrets. */
  readonly args: readonly string[];
  /** The TCP ports that it listens on. */
  readonly listens: readonly number[];
  readonly connections: readonly { readonly own: End; readonly peer: End }[];
}

/** The processes with an established connection to one of these ports, at any address. */
export async function programsConnectedTo(host: Host, ports: readonly number[]): Promise<Program[]> {
  const found = await look(host, PROGRAMS, { args: ports.map(String) });
  const of = (key: string, pid: string) =>
    found(key).flatMap((line) => (line.startsWith(`${pid} `) ? [line.slice(pid.length + 1)] : []));
  return found("process").map((line) => {
    const [pid, user] = firstAndRest(line);
    const args = of("arg", pid);
    return {
      pid: Number(pid),
      name: nameOf(args),
      user,
      args,
      listens: [...new Set(of("listens", pid).map((end) => readEnd(end).port))],
      connections: of("connection", pid)
        .map(firstAndRest)
        .map(([own, peer]) => ({ own: readEnd(own), peer: readEnd(peer) })),
    };
  });
}

/** Options of the JVM whose value is the next argument. */
const TAKES_VALUE = /^(-cp|-classpath|-p|--[a-z-]+)$/;

function nameOf([program = "", ...args]: readonly string[]): string {
  // sshd and others write a title over their arguments.
  const name = posix.basename(program.split(/:? /)[0] ?? "");
  const isMain = (arg: string, at: number) => !/^[-@]/.test(arg) && !TAKES_VALUE.test(args[at - 1] ?? "");
  const main = name === "java" ? args.find(isMain) : undefined;
  return posix.basename(main ?? name).replace(/[^\w.+$-]/g, "?") || "?";
}

/**
 * For ports. Each network namespace has its own table of sockets, which any of its processes shows. Processes that end
 * meanwhile make `find` and `cat` print errors. That does not matter.
 */
const PROGRAMS = `
[ -r /proc/net/tcp ] || exit 1
ports=$(printf ':%04X ' "$@")
tables=$(find /proc/[0-9]*/ns/net -printf '%l %h\\n' 2>/dev/null | awk '!seen[$1]++ { sub(/ns$/, "net", $2); print $2 }')
lines=$({
  for net in /proc/net $tables; do cat "$net/tcp" "$net/tcp6" 2>/dev/null; done
  find /proc/[0-9]*/fd -lname 'socket:*' -printf 'held %l %h\\n' 2>/dev/null
} | awk -v ports="$ports" '
  $4 == "01" && index(ports, substr($3, index($3, ":"))) { connection[$10] = $2 " " $3 }
  $4 == "0A" { listening[$10] = $2 }
  $1 != "held" { next }
  { gsub(/[^0-9]/, "", $2); gsub(/[^0-9]/, "", $3) }
  $2 in connection && !held[$2]++ { print "connection=" $3, connection[$2] }
  $2 in listening { print "listens=" $3, listening[$2] }') || exit 1
echo "$lines"
for pid in $(echo "$lines" | sed -n 's/^connection=\\([0-9]*\\) .*/\\1/p' | sort -u); do
  user=$(stat -c %U "/proc/$pid" 2>/dev/null) || continue
  echo "process=$pid $user"
  tr '\\0\\n' '\\n ' 2>/dev/null < "/proc/$pid/cmdline" | awk -v pid="$pid" '{ print "arg=" pid, $0 }'
done`;
