/**
 * Listens on ports of a host for a moment. Where nobody listens, a firewall that rejects connections looks like a port
 * that is open.
 */
import { ifReachable } from "../engine/errors";
import type { Host } from "./contract";

export interface Listening {
  /** Those that were free. Undefined if the host has neither Perl nor Python, or cannot be reached. */
  readonly ports?: readonly number[];
  release(): Promise<void>;
}

/** Connections are closed at once, and nothing is read or sent. */
export async function listen(host: Host, ports: readonly number[]): Promise<Listening> {
  const held = await ifReachable(host.hold(["sh", "-c", LISTEN, "sh", PERL, PYTHON, ...ports.map(String)]));
  const [word, ...bound] = held?.firstLine.trim().split(" ") ?? [];
  return {
    ports: word === "listening" ? bound.map(Number) : undefined,
    release: async () => held?.release(),
  };
}

/** $1 Perl $2 Python, then ports. Each prints the ports that it got, and ends with its input, or 30 s after the last dot. */
const LISTEN = `
perl=$1 python=$2; shift 2
perl -e "$perl" "$@" 2>/dev/null && exit
for program in python3 python /usr/libexec/platform-python; do "$program" -c "$python" "$@" 2>/dev/null && exit; done
echo cannot
cat >/dev/null`;

/** Over IPv6 and IPv4 if the kernel has both, as Java listens. 41 and 26 are IPPROTO_IPV6 and IPV6_V6ONLY. */
const PERL = `
use Socket; $| = 1; my (@all, @got); vec($wanted, 0, 1) = 1;
for my $port (@ARGV) {
  my $s; my $v6 = socket($s, 10, SOCK_STREAM, 0);
  $v6 ? setsockopt($s, 41, 26, 0) : socket($s, AF_INET, SOCK_STREAM, 0);
  setsockopt($s, SOL_SOCKET, SO_REUSEADDR, 1);
  bind($s, $v6 ? pack("S n x24", 10, $port) : pack_sockaddr_in($port, INADDR_ANY)) && listen($s, 64) or next;
  push @all, $s; push @got, $port; vec($wanted, fileno $s, 1) = 1;
}
print "listening @got\\n";
for (my $end = time + 30; time < $end; ) {
  select(my $ready = $wanted, undef, undef, 1) > 0 or next;
  if (vec($ready, 0, 1)) { sysread(STDIN, my $dots, 64) or last; $end = time + 30 }
  vec($ready, fileno $_, 1) && accept(my $client, $_) for @all;
}`;

const PYTHON = `
import os, select, socket, sys, time
got = {}
for port in sys.argv[1:]:
    try:
        try: s = socket.socket(socket.AF_INET6); s.setsockopt(41, 26, 0)
        except socket.error: s = socket.socket()
        s.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1); s.bind(("", int(port))); s.listen(64); got[s] = port
    except socket.error: pass
os.write(1, (" ".join(["listening"] + list(got.values())) + "\\n").encode())
end = time.time() + 30
while time.time() < end:
    for s in select.select([0] + list(got), [], [], 1)[0]:
        if s == 0: end = time.time() + 30 if os.read(0, 64) else 0
        else: s.accept()[0].close()`;
