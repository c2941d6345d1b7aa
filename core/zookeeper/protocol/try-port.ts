/** Tries whether a host can open a TCP connection to a server's port. Nothing is sent. */
import { HostUnreachable } from "../../engine/errors";
import type { DialFailure, Endpoint, Host } from "../../host/contract";
import { DialFailed } from "../../host/contract";

/** The result of one dial. It is `untried` if the host has no means for it. */
export interface Dialled {
  readonly kind: DialFailure | "open" | "untried";
  readonly reason: string;
}

export async function tryPort(server: Endpoint<Host>): Promise<Dialled> {
  const { host, port, address } = server;
  try {
    (await host.dial(port, address)).destroy();
    return { kind: "open", reason: "" };
  } catch (error) {
    if (error instanceof DialFailed) {
      const told = { kind: error.kind, reason: error.reason.replace(/^.*?: /, "") };
      if (told.kind === "refused" || told.kind === "unanswered") return told;
      // sshd forwards no connections, or does not say why one failed. So a program on the host dials.
      const dialled = await dialByProgram(server);
      return dialled.kind === "untried" && told.kind === "failed" ? told : dialled;
    }
    if (error instanceof HostUnreachable) return { kind: "untried", reason: error.text };
    throw error;
  }
}

async function dialByProgram({ host, port, address = host.address }: Endpoint<Host>): Promise<Dialled> {
  const { stdout } = await host.script(DIAL, [address, String(port)]);
  const [kind, reason] = stdout.trim().split(/ (.*)/s);
  switch (kind) {
    case "open":
      return { kind, reason: "" };
    case "shut": {
      const said = reason ?? "";
      if (/refused/i.test(said)) return { kind: "refused", reason: said };
      return { kind: /timed out|no answer/i.test(said) ? "unanswered" : "failed", reason: said };
    }
    default:
      return {
        kind: "untried",
        reason:
          "the connection to the target was not tested: sshd forwards no connections, and there is no bash, nc or perl",
      };
  }
}

/** Prints `open`, `shut REASON`, or nothing if no program can dial. */
const DIAL = `
export LC_ALL=C
try() {
  code=0
  said=$(timeout 10 "$@" 2>&1 >/dev/null) || code=$?
  case $code in
    0) echo open ;;
    124) echo "shut no answer within 10 s" ;;
    *) said=$(printf '%s\\n' "$said" | head -n 1); echo "shut \${said##*: }" ;;
  esac
}
if command -v bash >/dev/null; then try bash --norc -c 'exec 3<>"/dev/tcp/$1/$2"' bash "$1" "$2"
elif command -v nc >/dev/null; then try nc -z -v -w 10 "$1" "$2" </dev/null
elif command -v perl >/dev/null; then
  try perl -MIO::Socket -e 'IO::Socket::INET->new(PeerAddr => $ARGV[0], PeerPort => $ARGV[1]) or die "$@\\n"' "$1" "$2"
fi
`;
