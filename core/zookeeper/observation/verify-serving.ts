/** Verifies that an ensemble accepts writes from clients, and reports deviations as findings, for the final verification and `status`. */
import { mayBeDown } from "../../engine/ask";
import { formatProblem, type Problem } from "../../engine/errors";
import type { ActiveSide } from "../../engine/operation";
import { advise, repair, UP_WITH_REFRESH, type Advice, type Remedy } from "../../engine/remedy";
import { waitFor } from "../../engine/wait";
import type { Host } from "../../host/contract";
import { joinHostAndPort } from "../../host/host-and-port";
import { formatAnswer, hasLeader, isLeader, isProcessUp } from "../protocol/four-letter-words/answers";
import { formatServers, getQuorumSize, type Ensemble, type ServerStatus } from "../server/ensemble";
import { observeClientAccess, type ClientAccess } from "./client-access";

/** Severity levels as in Nagios-style monitoring plugins, from best to worst. */
export const LEVELS = ["ok", "unknown", "warning", "critical"] as const;
export type Level = (typeof LEVELS)[number];

/** A deviation from the expected state. A critical finding fails the operation that is being verified. */
export interface Finding {
  readonly level: Exclude<Level, "ok">;
  readonly text: string;
  /** The actions that `text` advises, if any. */
  readonly remedies?: readonly Remedy[];
}

/** Which ensemble was seen to accept writes to the data. `unknown` if those that were not reached could be a quorum. */
export type Serving = ActiveSide | "both" | "neither" | "unknown";

export interface ServingVerification {
  readonly servers: readonly ClientAccess[];
  /** Whether there is one leader, and a quorum of the voters is open to clients. */
  readonly acceptsWrites: boolean;
  /**
   * For `status`: the ensemble's side if it accepts writes, `unknown` if its unreachable servers may do so, and
   * otherwise `neither`.
   */
  readonly serving: Serving;
  readonly findings: readonly Finding[];
}

/**
 * How long to wait for an election. Followers notice a dead leader after `syncLimit`, and an election of 3.4.14 has
 * been seen to take 42 s.
 */
const ELECTION_TIMEOUT_MS = 60_000;
const ELECTION_POLL_MS = 250;

/**
 * Changes nothing, and reports unreachable hosts as findings instead of throwing.
 * @param options.clientHosts hosts to connect from, besides the ensemble's own
 * @param options.awaitsElection waits for an election to finish if enough servers are running to form a quorum
 */
export async function verifyServing(
  ensemble: Ensemble,
  {
    clientHosts = [],
    awaitsElection = false,
  }: { clientHosts?: readonly Host[]; awaitsElection?: boolean } = {},
): Promise<ServingVerification> {
  const observeElection = async () => {
    const servers = await observeAllServers(ensemble, clientHosts);
    return { servers, done: !isElecting(servers), found: "" };
  };
  // With no time to wait, the servers are observed exactly once.
  const timeoutMs = awaitsElection ? ELECTION_TIMEOUT_MS : 0;
  const { servers } = await waitFor(observeElection, { timeoutMs, everyMs: ELECTION_POLL_MS });

  const outage = checkAcceptsWrites(ensemble, servers);
  // An outage has advice of its own.
  const expectation = outage
    ? "it should serve"
    : "it should serve. Bring it back before another server fails";
  const findings = servers
    .filter(({ isOpen }) => !isOpen)
    .map((access) => describeUnavailableServer(access, expectation));
  if (!outage) return { servers, acceptsWrites: true, serving: ensemble.side, findings };

  // The ensemble may be serving after all if the open voters and the unreachable ones together are a quorum.
  const { voters, quorum } = findVoters(servers);
  const mayServe = voters.filter(({ isOpen, answer }) => isOpen || !answer).length >= quorum;
  return {
    servers,
    acceptsWrites: false,
    serving: mayServe ? "unknown" : "neither",
    findings: [toFinding("critical", outage), ...findings],
  };
}

/** Combines the verdicts on two ensembles. */
export function combineServing(...verdicts: readonly Serving[]): Serving {
  const sides = (["source", "target"] as const).filter((side) => verdicts.includes(side));
  if (sides.length > 1) return "both";
  return sides[0] ?? (verdicts.includes("unknown") ? "unknown" : "neither");
}

export function toFinding(level: Finding["level"], problem: Problem): Finding {
  return { level, text: formatProblem(problem), remedies: problem.remedies };
}

/** Makes a finding of an observation that has no error code, and the advice on it. */
export function createFinding(level: Finding["level"], found: string, { fix, remedies }: Advice): Finding {
  return { level, text: `${found} ${fix}`, remedies };
}

/** Returns a server's state for display, such as `leader`, `follower`, `stopped`, `no quorum` or `unreachable`. */
export function formatMode({ answer }: ServerStatus): string {
  if (!answer) return "unreachable";
  if (answer.kind === "serving") return answer.mode;
  if (answer.kind === "refused") return "stopped";
  if (answer.kind === "notServing") return "no quorum";
  return formatAnswer(answer);
}

/** @param expectation such as `it should be stopped` */
export function describeUnexpectedMode(status: ServerStatus, expectation: string): Finding {
  // A host that is slow, or has another key, must not be taken for a dead one.
  if (status.failure && !mayBeDown(status.failure))
    return { level: "unknown", text: `${status.name}: ${status.failure.reason}; ${expectation}` };
  return {
    level: status.answer ? "warning" : "unknown",
    text: `${status.name}: ${formatMode(status)}; ${expectation}`,
  };
}

/** Each server is probed from the next one's host first, and from the client hosts last. */
function observeAllServers({ servers }: Ensemble, clientHosts: readonly Host[]): Promise<ClientAccess[]> {
  const outsideHosts = clientHosts.filter((host) => !servers.some(({ name }) => name === host.name));
  return Promise.all(
    servers.map((server, position) => {
      const peers = [...servers.slice(position + 1), ...servers.slice(0, position)];
      return observeClientAccess(server, [...peers.map(({ host }) => host), ...outsideHosts]);
    }),
  );
}

/** Whether enough voters are running to form a quorum, but have not formed one yet. */
function isElecting(servers: readonly ClientAccess[]): boolean {
  const { voters, quorum } = findVoters(servers);
  const hasQuorum = voters.filter(hasLeader).length >= quorum && servers.filter(isLeader).length === 1;
  return !hasQuorum && voters.filter(isProcessUp).length >= quorum;
}

/** Excludes the observers, which are known either from an earlier plan or from their own answer to `srvr`. */
function findVoters(servers: readonly ClientAccess[]) {
  const voters = servers.filter(
    ({ server, answer }) => !server.observer && !(answer?.kind === "serving" && answer.mode === "observer"),
  );
  return { voters, quorum: getQuorumSize(voters.map(({ server }) => server)) };
}

function checkAcceptsWrites(ensemble: Ensemble, servers: readonly ClientAccess[]): Problem | undefined {
  const { voters, quorum } = findVoters(servers);
  const open = voters.filter(({ isOpen }) => isOpen).length;
  const leaders = servers.filter(isLeader).length;
  if (open >= quorum && leaders === 1) return undefined;
  const down = voters.filter(({ isOpen }) => !isOpen).map(({ name }) => name);
  // Only a target that somebody else has installed has a `profile`.
  const isManagedTarget = ensemble.side === "target" && !ensemble.profile;
  const startAdvice = isManagedTarget ? advise` ${UP_WITH_REFRESH} starts stopped servers.` : "";
  return {
    code: "ensemble-not-serving",
    where: formatServers(ensemble),
    message:
      `the ${ensemble.side} is not serving: it has ${leaders} ${leaders === 1 ? "leader" : "leaders"}, and ` +
      `${open} of ${voters.length} voters open to clients. It needs 1 leader, and at least ${quorum} voters open.`,
    ...advise`Bring back ${repair(down, "the hosts")} and start the servers that are down, and let the other hosts reach
      the client port.${startAdvice}`,
  };
}

function describeUnavailableServer(access: ClientAccess, expectation: string): Finding {
  const { name, server } = access;
  const blockedFrom = access.mayBeClosedByRule ? [server.name] : access.blockedFrom;
  if (blockedFrom.length === 0) return describeUnexpectedMode(access, expectation);
  const address = joinHostAndPort(server.address, server.ensemble.clientPort);
  return {
    level: "warning",
    text: `${name}: ${formatMode(access)}, but clients cannot reach it: no answer at ${address} from ${blockedFrom.join(", ")}`,
  };
}
