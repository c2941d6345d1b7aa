/**
 * Tests every port of a new ensemble from each host that will need it, at the address that the host will use. New hosts
 * are often not in a security group yet, and a name may resolve only on the operator's machine.
 *
 * Each host first finds out which of its own ports listen. The other hosts then dial those ports. A connection is
 * *untried* if it could not be tested, which is reported but is not a problem.
 */
import { ask, isConfirmed } from "../../../engine/ask";
import { requestEach } from "../../../engine/concurrently";
import { defineProblem, type Problem } from "../../../engine/errors";
import { readOnce, runTrial } from "../../../engine/observation";
import { DialFailed, formatEndpoint, type Endpoint, type Host } from "../../../host/contract";
import { openTemporaryListeners } from "../../../host/listen";
import type { EnsembleArgs } from "../../config/args";
import { listClientPorts } from "../../config/client-ports";
import { isPortSilent, probePort, type PortProbeResult } from "../../protocol/try-port";
import { isRecordedAsClosed } from "../../server/closed";
import type { Ensemble, Server } from "../../server/ensemble";
import { isPortClosed } from "../../server/port-rule";
import { listRequiredPorts } from "./other-servers";

export interface TriedPorts {
  readonly problems: readonly Problem[];
  /** One line for each connection that could not be tested. */
  readonly untried: readonly string[];
}

interface Options {
  /** The consumers' hosts, each with the port that it will dial. */
  readonly clients?: readonly Endpoint<Host>[];
  /** Hosts that stand in for undeclared clients. One of them must reach the client port. @default none */
  readonly witnesses?: readonly Host[];
  /**
   * The ensemble that is yet to be installed. The test then listens temporarily on its ports that have no server, and
   * includes the quorum ports.
   * @default only the client ports of running servers are tested
   */
  readonly installation?: EnsembleArgs;
}

/** Runs the test. The checks of the installation and of the migration share its result, if they need the same connections. */
export function testPortConnectivity(ensemble: Ensemble, options: Options): Promise<TriedPorts> {
  const { clients = [], witnesses = [], installation } = options;
  const endpoints = [...ensemble.servers.map(({ endpoint }) => endpoint), ...clients];
  const subjects = endpoints.map(({ host, port }) => [host.name, host.address, port]);
  return readOnce(
    JSON.stringify(["ports", subjects, witnesses.length, installation && listRequiredPorts(installation)]),
    ensemble,
    () =>
      runTrial(() =>
        installation
          ? testBeforeInstallation(ensemble, installation, options)
          : testRunningServers(ensemble, options),
      ),
  );
}

/** Tests all ports of the installation. Temporary listeners stand in for the servers that do not run yet. */
async function testBeforeInstallation(
  ensemble: Ensemble,
  installation: EnsembleArgs,
  options: Options,
): Promise<TriedPorts> {
  const { servers } = ensemble;
  const ports = listRequiredPorts(installation).map(([, port]) => port);
  // A listener has no `ports` if it could not be opened.
  const listeners = await requestEach(servers, ({ host }) => openTemporaryListeners(host, ports));
  try {
    const [localProblems, states] = await Promise.all([
      Promise.all(
        listeners.map(([server, listener]) => checkSshdReachesOwnPorts(server, listener.ports ?? [])),
      ),
      Promise.all(servers.map((server) => observeListening(server, ports))),
    ]);
    const results = await dialAllConnections(ensemble, states.flat(), options);
    const unableToListen = listeners
      .filter(([, listener]) => !listener.ports)
      .map(([{ name }]) => `${name}: ${CANNOT_LISTEN}`);
    return {
      problems: [...localProblems.flat(), ...results.flatMap(({ problems }) => problems)],
      untried: [...unableToListen, ...results.flatMap(({ untried }) => untried)],
    };
  } finally {
    await Promise.all(listeners.map(([, listener]) => listener.release()));
  }
}

/** Tests only the client ports, on which the servers themselves listen. */
async function testRunningServers(ensemble: Ensemble, options: Options): Promise<TriedPorts> {
  const ports = listClientPorts(ensemble);
  const states = await Promise.all(ensemble.servers.map((server) => observeListening(server, ports)));
  const results = await dialAllConnections(ensemble, states.flat(), options);
  return {
    problems: results.flatMap(({ problems }) => problems),
    untried: results.flatMap(({ untried }) => untried),
  };
}

/** Dials the client ports from the witnesses and the consumers, and the quorum ports from the other members. */
function dialAllConnections(
  ensemble: Ensemble,
  states: readonly PortState[],
  { clients = [], witnesses = [], installation }: Options,
): Promise<TriedPorts[]> {
  const selectPort = (number: number) => states.filter(({ port }) => port === number);
  const quorumPorts = states.filter(
    ({ port }) => port === installation?.peerPort || port === installation?.electionPort,
  );
  const selectOtherMembersPorts = (host: Host) =>
    quorumPorts.filter(({ server }) => server.name !== host.name);
  return Promise.all([
    dialFromWitnesses(witnesses, selectPort(ensemble.clientPort)),
    ...clients.map(({ host, port }) => dialFromHost(host, selectPort(port), consumerCannotReachProblem)),
    ...ensemble.servers.map(({ host }) =>
      dialFromHost(host, selectOtherMembersPorts(host), peerPortsClosedProblem),
    ),
  ]);
}

const CANNOT_LISTEN =
  "a firewall that rejects connections was not ruled out, since there is no Python to listen with";

/** The state of a port as seen from its own host. Unreachable hosts are reported elsewhere. */
interface PortState {
  readonly server: Server;
  readonly port: number;
  readonly isOpen: boolean;
}

async function observeListening(server: Server, ports: readonly number[]): Promise<PortState[]> {
  const probes = await requestEach(ports, (port) => probePort({ host: server.host, port }));
  return probes
    .filter(([, { kind }]) => kind !== "untried")
    .map(([port, { kind }]) => ({ server, port, isOpen: kind === "open" }));
}

type FailedDials = readonly (PortProbeResult & { readonly to: string })[];

async function dialFromHost(
  host: Host,
  ports: readonly PortState[],
  toProblem: (where: string, failedDials: FailedDials) => Problem,
): Promise<TriedPorts> {
  const dials = await Promise.all(
    ports.map(async ({ server: { address }, port, isOpen }) => {
      const probe = await probePort({ host, port, address });
      // A refused connection is a failure only if something listens on the port. Otherwise it shows that the host is
      // reachable.
      const isBlocked = probe.kind === "refused" ? isOpen : isPortSilent(probe);
      return { ...probe, isBlocked, to: formatEndpoint({ host, port, address }) };
    }),
  );
  const failedDials = dials.filter(({ isBlocked }) => isBlocked);
  const untried = dials.find(({ kind }) => kind === "untried");
  return {
    problems: failedDials.length > 0 ? [toProblem(host.name, failedDials)] : [],
    untried: untried ? [`${host.name}: ${untried.reason}`] : [],
  };
}

/** Passes if one of the hosts reaches all the ports. Otherwise reports the first host that failed. */
async function dialFromWitnesses(hosts: readonly Host[], ports: readonly PortState[]): Promise<TriedPorts> {
  const results = await Promise.all(hosts.map((host) => dialFromHost(host, ports, targetCutOffProblem)));
  const success = results.find(({ problems, untried }) => problems.length + untried.length === 0);
  const failure = results.find(({ problems }) => problems.length > 0);
  return success ?? failure ?? { problems: [], untried: results.flatMap(({ untried }) => untried) };
}

/**
 * Checks that a host's sshd can connect to the host's own ports, because this tool reaches a server through that sshd.
 */
async function checkSshdReachesOwnPorts(server: Server, ports: readonly number[]): Promise<Problem[]> {
  const { host, ensemble } = server;
  const dials = ports.map(async (port) => {
    try {
      (await host.dial(port)).destroy();
      return [];
    } catch (error) {
      if (!(error instanceof DialFailed)) throw error;
      // A move's own firewall rule keeps clients out of this port until a later cutover, which is not the user's to
      // fix.
      if (listClientPorts(ensemble).includes(port) && (await isClosedByMove(server))) return [];
      return [
        { kind: error.kind, reason: error.reason.replace(/^.*?: /, ""), to: formatEndpoint({ host, port }) },
      ];
    }
  });
  const failedDials = (await Promise.all(dials)).flat();
  return failedDials.length > 0 ? [ownPortsClosedProblem(host.name, failedDials)] : [];
}

/**
 * Checks both the move's record and its firewall rule, because a killed run may have left the rule without the record.
 */
async function isClosedByMove(server: Server): Promise<boolean> {
  return (await isRecordedAsClosed(server)) || isConfirmed(await ask(isPortClosed(server.endpoint)));
}

function formatFailedDials(failedDials: FailedDials): string {
  const reasons = [...new Set(failedDials.map(({ reason }) => reason))].join("; ");
  return `no connection to ${failedDials.map(({ to }) => to).join(", ")}: ${reasons}`;
}

/** Both commands store the rule. Without that, a reboot would close the port of a server that is in use by then. */
const OPEN_PORT_ADVICE =
  "On the new hosts, that is `ufw allow proto tcp from ADDRESS to any port PORT`, or " +
  "`firewall-cmd --permanent --add-rich-rule='rule family=ipv4 source address=ADDRESS port port=PORT protocol=tcp accept' && firewall-cmd --reload`. " +
  "Any other rule must be saved too, so that it survives a reboot.";

const consumerCannotReachProblem = defineProblem(
  "consumer-cannot-reach-target",
  (where: string, failedDials: FailedDials) => ({
    where,
    message: `there is ${formatFailedDials(failedDials)}. The consumer will use these addresses of the target.`,
    fix: `Correct the target's hosts.*.address, or open the port for this host (firewall, security group). ${OPEN_PORT_ADVICE}`,
  }),
);

const targetCutOffProblem = defineProblem("target-cut-off", (where: string, failedDials: FailedDials) => ({
  where,
  message: `there is ${formatFailedDials(failedDials)}. No old host reaches the new server, so clients may not either.`,
  fix: `Correct the target's hosts.*.address, or open the port for one old host. ${OPEN_PORT_ADVICE}`,
}));

const peerPortsClosedProblem = defineProblem(
  "peer-ports-closed",
  (where: string, failedDials: FailedDials) => ({
    where,
    message:
      `there is ${formatFailedDials(failedDials)}. ` +
      "The new hosts cannot keep a quorum unless peerPort and electionPort are open between all of them.",
    fix: `Correct hosts.*.address, or open both for the other new hosts (firewall, security group). ${OPEN_PORT_ADVICE}`,
  }),
);

const ownPortsClosedProblem = defineProblem(
  "own-ports-closed",
  (where: string, failedDials: FailedDials) => ({
    where,
    message: `there is ${formatFailedDials(failedDials)}. The host must reach its own ports at its address, through sshd.`,
    fix: `Correct hosts.${where}.address, open the ports, or allow them in sshd_config (AllowTcpForwarding, PermitOpen).`,
  }),
);
