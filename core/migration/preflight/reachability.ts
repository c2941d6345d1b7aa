/**
 * Checks whether the consumers can reach the new ensemble. Every consumer's host dials every server, by the same name
 * or address that goes into the consumer's configuration. New hosts are often in no security group yet, and a name may
 * resolve only for the operator.
 *
 * If nobody listens on a port yet, the answer is "refused". This shows that the port can be reached.
 */
import { defineProblem, type Problem } from "../../engine/errors";
import type { RuntimeContext } from "../../zookeeper/runtime";
import { formatEndpoint } from "../../transports/contract";
import { tryPort, type Dialled } from "../../zookeeper/client/try-port";
import type { Server } from "../../zookeeper/ensemble";
import { clientsOf } from "../consumers";
import type { MigrationArgs } from "../args";

export interface Reachability {
  readonly problems: readonly Problem[];
  /** Hosts that could not dial anything, one line each. */
  readonly untried: readonly string[];
}

export async function observeReachability(
  runtime: RuntimeContext,
  { consumers }: Pick<MigrationArgs, "consumers">,
): Promise<Reachability> {
  const { servers } = runtime.ensemble("target");
  const there = await Promise.all(servers.map(stateOf));
  const hosts = [...new Set(consumers.flatMap(clientsOf).map(({ name }) => name))];
  const tried = await Promise.all(hosts.map((name) => tryFrom(name)));
  return {
    problems: tried.flatMap(({ problems }) => problems),
    untried: tried.flatMap(({ untried }) => untried),
  };

  async function tryFrom(name: string): Promise<Reachability> {
    const dials = await Promise.all(
      servers.map(async ({ address, endpoint: { port } }, at) => {
        const server = { host: runtime.host(name), port, address };
        const dialled = await tryPort(server);
        return { ...dialled, to: formatEndpoint(server), isShut: isShut(dialled.kind, there[at]) };
      }),
    );
    const shut = dials.filter((one) => one.isShut);
    const untried = dials.filter(({ kind }) => kind === "untried");
    return {
      problems: shut.length > 0 ? [checkShut(name, shut)] : [],
      untried: untried.length > 0 ? [`${name}: ${untried[0]?.reason}`] : [],
    };
  }
}

const checkShut = defineProblem(
  "consumer-cannot-reach-target",
  (name: string, shut: readonly { to: string; reason: string }[]) => {
    const reasons = [...new Set(shut.map(({ reason }) => reason))].join("; ");
    return {
      where: name,
      found: `no connection to ${shut.map(({ to }) => to).join(", ")}: ${reasons}`,
      expected: "a connection to every server of the target: the consumer will use these names or addresses",
      fix: "Open the port for this host (firewall, security group), or correct the target's hosts.*.address.",
    };
  },
);

/** The state as the server's own host sees it. Hosts that cannot be reached are reported elsewhere. */
type ServerState = "listens" | "silent" | "out of reach";

/** If a server listens and the dial is refused, a firewall refused it. */
function isShut(kind: Dialled["kind"], server: ServerState | undefined): boolean {
  if (kind === "refused") return server === "listens";
  return (kind === "unanswered" || kind === "failed") && server !== "out of reach";
}

async function stateOf({ endpoint }: Server): Promise<ServerState> {
  const { kind } = await tryPort(endpoint);
  if (kind === "open") return "listens";
  return kind === "untried" ? "out of reach" : "silent";
}
