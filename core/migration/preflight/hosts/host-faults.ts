/**
 * Observes the faults that no step repairs: hosts without a login, servers that hang, and links that drop packets. Work
 * that must not be refused, such as an undo or a repair, shows them in its preview. Changes nothing.
 */
import { askEach, selectUnconfirmed } from "../../../engine/ask";
import type { Endpoint, Host } from "../../../host/contract";
import { findReachable } from "../../../host/reachable";
import { probePort } from "../../../zookeeper/protocol/try-port";
import { listServerNames, type Ensemble } from "../../../zookeeper/server/ensemble";
import { readFence } from "../../../zookeeper/server/fence/fence";

export interface FaultScope {
  /** The hosts that connect to the ensemble, each with the port that it uses. @default none */
  readonly clients?: readonly Endpoint<Host>[];
  /** The servers that the work restarts because they hang. @default none */
  readonly restarted?: readonly string[];
}

/** @returns one phrase for each kind of fault, such as `no connection from zk1 to zk2` */
export async function listHostFaults(
  ensemble: Ensemble,
  { clients = [], restarted = [] }: FaultScope = {},
): Promise<string[]> {
  const reachable = await findReachable([...ensemble.servers, ...clients].map(({ host }) => host));
  const needed = [...ensemble.servers, ...clients].map(({ host }) => host.name);
  const unreachable = [...new Set(needed)].filter((name) => !reachable.has(name));
  const reached = ensemble.selectServers(listServerNames(ensemble).filter((name) => reachable.has(name)));
  const [silent, links] = await Promise.all([listHungServers(reached), listBrokenLinks(reached, clients)]);
  const hung = silent.filter((name) => !restarted.includes(name));
  return Object.entries({ "no login to": unreachable, "no answer from": hung, "no connection from": links })
    .filter(([, names]) => names.length > 0)
    .map(([fault, names]) => `${fault} ${names.join(", ")}`);
}

/** Returns the text of the warning, unless there are no faults. */
export function formatFaultWarning(faults: readonly string[]): string[] {
  return faults.length > 0
    ? [`pulumi up may fail while these faults last: ${[...new Set(faults)].join("; ")}`]
    : [];
}

/** A server that a cutover has frozen does not hang, because the move or its undo thaws it. */
async function listHungServers(ensemble: Ensemble): Promise<string[]> {
  const silent = (await ensemble.status({ quick: true })).filter(({ answer }) => answer?.kind === "late");
  const fences = await askEach(silent, ({ server }) => readFence(server.endpoint));
  const hung = selectUnconfirmed(
    fences,
    (fence) => !["armed", "releasing"].includes(fence?.state ?? "armed"),
  );
  return hung.map(({ name }) => name);
}

/** The host of a stopped or closed server rejects the connection, which shows that it can be reached. */
async function listBrokenLinks(
  { servers, voters, electionPorts = [] }: Ensemble,
  clients: readonly Endpoint<Host>[],
): Promise<string[]> {
  // The journal does not record which server has which election port.
  const peers =
    electionPorts.length > 1
      ? []
      : electionPorts.flatMap((port) => servers.map(({ host }) => ({ host, port })));
  const links = [...peers, ...clients].flatMap(({ host, port }) => {
    // Two voters are probed in one direction only.
    const position = voters.servers.findIndex(({ name }) => name === host.name);
    return voters.servers
      .slice(0, position === -1 ? undefined : position)
      .map(async ({ name, address }) =>
        (await probePort({ host, port, address })).kind === "unanswered" ? [`${host.name} to ${name}`] : [],
      );
  });
  return (await Promise.all(links)).flat();
}
