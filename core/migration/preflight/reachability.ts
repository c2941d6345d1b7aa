/**
 * Checks whether the consumers can reach the new ensemble. Every consumer's host dials every server, by the same name
 * or address that goes into the consumer's configuration. New hosts are often in no security group yet, and a name may
 * resolve only for the operator.
 *
 * If nobody listens on a port yet, the answer is "refused". This shows that the way is open.
 */
import { HostUnreachable, type Problem } from "../../engine/errors";
import type { DialFailure, Endpoint, HostAccess, World } from "../../transports/contract";
import { DialFailed, formatEndpoint } from "../../transports/contract";
import { endpointsOf, sideOfManaged } from "../../zookeeper/side";
import { clientsOf } from "../repoint/consumers";
import type { MigrationArgs } from "../args";

export interface Reachability {
  readonly problems: readonly Problem[];
  /** Hosts that could not dial anything, one line each. */
  readonly untried: readonly string[];
}

/** The result of one dial. It is `untried` if the host has no means for it. */
interface Dialled {
  readonly kind: DialFailure | "open" | "untried";
  readonly reason: string;
}

export async function observeReachability(
  world: World,
  { consumers, target }: Pick<MigrationArgs, "consumers" | "target">,
): Promise<Reachability> {
  const side = sideOfManaged(target);
  const { clientPort: port } = side;
  const there = await Promise.all(endpointsOf(world, side).map(stateOf));
  const hosts = [...new Set(consumers.flatMap(clientsOf).map(({ name }) => name))];
  const looked = await Promise.all(hosts.map((name) => lookFrom(name)));
  return {
    problems: looked.flatMap(({ problems }) => problems),
    untried: looked.flatMap(({ untried }) => untried),
  };

  async function lookFrom(name: string): Promise<Reachability> {
    const ways = await Promise.all(
      side.servers.map(async ({ address }, at) => {
        const server = { host: world.host(name), port, address };
        const dialled = await dial(server);
        return { ...dialled, to: formatEndpoint(server), isShut: isShut(dialled.kind, there[at]) };
      }),
    );
    const shut = ways.filter((way) => way.isShut);
    const untried = ways.filter(({ kind }) => kind === "untried");
    return {
      problems: shut.length > 0 ? [checkShut(name, shut)] : [],
      untried: untried.length > 0 ? [`${name}: ${untried[0]?.reason}`] : [],
    };
  }
}

function checkShut(name: string, shut: readonly { to: string; reason: string }[]): Problem {
  const reasons = [...new Set(shut.map(({ reason }) => reason))].join("; ");
  return {
    where: name,
    found: `no connection to ${shut.map(({ to }) => to).join(", ")}: ${reasons}`,
    expected: "a connection to every server of the target: the consumer will use these names or addresses",
    fix: "Open the port for this host (firewall, security group), or correct the target's hosts.*.address.",
  };
}

/** The state as the server's own host sees it. Hosts that cannot be reached are reported elsewhere. */
type ServerState = "listens" | "silent" | "out of reach";

/** If a server listens and the dial is refused, a firewall refused it. */
function isShut(kind: Dialled["kind"], server: ServerState | undefined): boolean {
  if (kind === "refused") return server === "listens";
  return (kind === "unanswered" || kind === "failed") && server !== "out of reach";
}

async function stateOf(server: Endpoint<HostAccess>): Promise<ServerState> {
  const { kind } = await dial(server);
  if (kind === "open") return "listens";
  return kind === "untried" ? "out of reach" : "silent";
}

async function dial(server: Endpoint<HostAccess>): Promise<Dialled> {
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
    if (error instanceof HostUnreachable) return { kind: "untried", reason: error.message };
    throw error;
  }
}

async function dialByProgram({ host, port, address = host.address }: Endpoint<HostAccess>): Promise<Dialled> {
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
