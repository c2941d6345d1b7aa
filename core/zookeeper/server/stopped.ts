/**
 * Decides whether a server is stopped: no process on its host listens on its port, and no address answers.
 *
 * Neither condition is enough alone. A server behind NAT answers although nothing listens on its host, and sometimes
 * only to other hosts. A server that hangs or is behind a firewall is silent although it is running.
 */
import type { Observation } from "../../engine/step";
import { waitFor } from "../../engine/wait";
import type { HostsByName } from "../../host/contract";
import { findServerProcesses, type ServerPort } from "../discovery/process";
import { DEFAULT_PROBE_TIMEOUT_MS, probeAllAddresses, sleepUnreferenced } from "./probe-addresses";
import type { StopCheckOccasion } from "./server-options";

interface ProbeOptions {
  /** How long to wait for connections that are neither accepted nor refused, as behind a firewall that drops packets. */
  readonly timeoutMs: number;
  /** Whether the server is known to have been killed, so that a port which is open but silent needs no other explanation. */
  readonly wasJustKilled: boolean;
}

const PROBE_OPTIONS: Readonly<Record<StopCheckOccasion, ProbeOptions>> = {
  // The applications that use ZooKeeper are waiting to be switched to the other ensemble, so the wait is very short.
  cutover: { timeoutMs: 40, wasJustKilled: true },
  step: { timeoutMs: DEFAULT_PROBE_TIMEOUT_MS, wasJustKilled: false },
  preview: { timeoutMs: 2000, wasJustKilled: false },
};

/** How long the kernel may go on accepting connections for a killed server, which it does until it has freed its memory. */
const PORT_RELEASE_TIMEOUT_MS = 3000;

interface ProbeResult {
  /** `port still open`: the port accepts connections, although no process holds it and nothing answers there. */
  readonly state: "running" | "port still open" | "stopped";
  /** What was seen, in words for the operator. */
  readonly found: string;
}

/**
 * Implements `Server.observeStopped`. The observation is `done` if the server is stopped.
 * @throws HostUnreachable if the server's own host is unreachable
 */
export async function observeStopped(
  hosts: HostsByName,
  server: ServerPort,
  occasion: StopCheckOccasion = "step",
): Promise<Observation<never>> {
  const { state, found } = await repeatWhilePortStillOpen(() =>
    probeServer(hosts, server, PROBE_OPTIONS[occasion]),
  );
  return { done: state === "stopped", found };
}

/** Gives the kernel time to close the port of a server that has exited. Returns the last result. */
function repeatWhilePortStillOpen(probe: () => Promise<ProbeResult>): Promise<ProbeResult> {
  const poll = async () => {
    const result = await probe();
    const isConclusive = result.state !== "port still open";
    return { ...result, done: isConclusive };
  };
  return waitFor(poll, { timeoutMs: PORT_RELEASE_TIMEOUT_MS });
}

/** Looks for the server's process, and meanwhile probes its addresses. */
async function probeServer(
  hosts: HostsByName,
  server: ServerPort,
  { timeoutMs, wasJustKilled }: ProbeOptions,
): Promise<ProbeResult> {
  const listeners = findServerProcesses(server);
  // The probes get at least as long as the search for the process takes, so that their time grows with the latency to the hosts.
  const deadline = Promise.allSettled([listeners, sleepUnreferenced(timeoutMs)]);
  const pendingReplies = probeAllAddresses(hosts, server, deadline);
  // The replies are never awaited if a process is found, and their failure must not become an unhandled rejection then.
  pendingReplies.catch(() => undefined);
  const pids = (await listeners).map(({ pid }) => pid);
  if (pids.length > 0) return { state: "running", found: `pid ${pids.join(", ")} listens on ${server.port}` };

  // There is a reply for each address that has accepted the connection, with or without an answer.
  const replies = await pendingReplies;
  const withoutProcess = `although no process of ${server.host.name} listens there`;
  const answered = replies.find(({ answers }) => answers);
  if (answered) return { state: "running", found: `an answer at ${answered.at}, ${withoutProcess}` };

  const [accepted] = replies;
  if (accepted && !wasJustKilled)
    return { state: "port still open", found: `an open port at ${accepted.at}, ${withoutProcess}` };
  return { state: "stopped", found: `nobody listens or answers on ${server.port}` };
}
