/**
 * Decides whether a server is stopped: no process of its host listens on its port, and it answers nowhere.
 *
 * Neither is enough alone. A server behind NAT answers although nothing listens on its host, and sometimes only to other
 * hosts. A server that hangs, or is behind a firewall, is silent although it runs.
 */
import { setTimeout as pause } from "node:timers/promises";
import { ifReachable } from "../../engine/errors";
import type { Observation } from "../../engine/step";
import { waitFor } from "../../engine/wait";
import type { Endpoint, Host, HostsByName } from "../../host/contract";
import { askOnce, type Reply } from "./ask-server";
import { isLoopback } from "../../host/addresses";
import { processesOf, type ServerPort } from "../discovery/process";
import { forwardingOf, isOn } from "./forwarding-rules";
import { RESERVED_ADDRESS } from "../protocol/srvr";

/**
 * Milliseconds to wait for hosts that are neither answered nor refused, as behind a firewall that drops packets.
 * They always get as long as the search for the process takes, which grows with the distance to the hosts.
 */
export const PATIENCE_MS = {
  /** Clients are held by our own firewall rule, so other hosts never get an answer. */
  cutover: 40,
  /** Writes may be paused. */
  step: 250,
  preview: 2000,
} as const;

/** The kernel accepts connections for a killed server until it has freed its memory. */
const PORT_FREED_WITHIN_MS = 3000;

/**
 * @param patienceMs one of {@link PATIENCE_MS}. With `cutover`, a connection that is only accepted does not count: the
 * server was killed a moment ago
 * @throws HostUnreachable if its own host cannot be asked
 */
export async function observeStopped(
  runtime: HostsByName,
  server: ServerPort,
  patienceMs: number = PATIENCE_MS.step,
): Promise<Observation<never>> {
  const observe = async () => {
    const listeners = processesOf(server);
    const asked = askEverywhere(runtime, server, Promise.allSettled([listeners, after(patienceMs)]));
    asked.catch(() => undefined);
    const pids = (await listeners).map(({ pid }) => pid).join(", ");
    if (pids !== "") return { done: true, stopped: false, found: `pid ${pids} listens on ${server.port}` };
    const replies = await asked;
    const answered = replies.find(({ answers }) => answers);
    const unseen = `although no process of ${server.host.name} listens there`;
    if (answered) return { done: true, stopped: false, found: `an answer at ${answered.at}, ${unseen}` };
    const [accepted] = patienceMs === PATIENCE_MS.cutover ? [] : replies;
    if (accepted) return { done: false, stopped: false, found: `an open port at ${accepted.at}, ${unseen}` };
    return { done: true, stopped: true, found: `nobody listens or answers on ${server.port}` };
  };
  const { stopped, found } = await waitFor(observe, { timeoutMs: PORT_FREED_WITHIN_MS });
  return { done: stopped, found };
}

/**
 * Sends `srvr` to every known address of the server, from its own host and from two others, all at the same time. One
 * of the two may be down. Hosts that cannot be reached add nothing.
 * @param timeUp ends the wait for those that have not replied
 */
export async function askEverywhere(
  runtime: HostsByName,
  server: Endpoint<Host>,
  timeUp: Promise<unknown> = after(PATIENCE_MS.step),
): Promise<Reply[]> {
  const replies = await askAtUsualAddresses(runtime, server, timeUp);
  if (replies.length === 0 || server.address !== RESERVED_ADDRESS) return replies;
  // The other ensemble answers there if the host forwards its port. One that we cannot ask may do that, too.
  const state = await ifReachable(forwardingOf(server));
  if (state && !isOn(state)) return replies;
  return [(await askOnce(server, after(PATIENCE_MS.step))) ?? []].flat();
}

async function askAtUsualAddresses(
  runtime: HostsByName,
  { host, port }: Endpoint<Host>,
  timeUp: Promise<unknown>,
): Promise<Reply[]> {
  const addresses = [...new Set([host.address, host.sshAddress ?? host.address])];
  const own = [...new Set([...addresses, "127.0.0.1", "::1"])].map((address) =>
    askOnce({ host, port, address }, timeUp),
  );
  const others = neighboursOf(runtime, host.name).flatMap((other) =>
    addresses
      .filter((address) => !isLoopback(address))
      .map((address) => askOnce({ host: other, port, address }, timeUp)),
  );
  return (await Promise.all([...own, ...others])).flatMap((reply) => reply ?? []);
}

/** Does not keep the process alive. */
function after(ms: number): Promise<void> {
  return pause(ms, undefined, { ref: false });
}

/** The hosts of an ensemble follow each other in the list, so at least one of these is of the same, if it has two. */
function neighboursOf(runtime: HostsByName, name: string): Host[] {
  const names = runtime.hostNames;
  const at = names.indexOf(name);
  const neighbours = new Set([names.at(at - 1), names[(at + 1) % names.length]]);
  return [...neighbours].flatMap((one) => (one === undefined || one === name ? [] : [runtime.host(one)]));
}
