/**
 * For `init`: finds out all about the old ensemble, beginning at the one server that the operator has named.
 *
 * 1. Find the members, and log in to them (`source-members.ts`).
 * 2. Observe the ensemble, to learn the addresses of its clients. A client's process can be seen only on its own host.
 * 3. Log in to the hosts at those addresses.
 * 4. Observe the ensemble again, now with the clients' processes, which the consumer drivers try to recognize.
 */
import { compareHostNames } from "../../core/arguments/hosts";
import type { RecognizedConsumer } from "../../core/consumers/driver";
import { explainOmission, recognizeConsumer } from "../../core/consumers/drivers";
import type { FailedRequest } from "../../core/engine/ask";
import type { Problem } from "../../core/engine/errors";
import { isLoopback } from "../../core/host/addresses";
import type { Host } from "../../core/host/contract";
import type { EnsembleSettings } from "../../core/zookeeper/config/settings";
import type { DiscoveredExisting } from "../../core/zookeeper/discovery/discovered-values";
import {
  formatClient,
  observeClients,
  type Client,
  type Clients,
} from "../../core/zookeeper/observation/clients";
import { buildReadOnlyEnsemble, discoverExistingEnsemble } from "../../core/zookeeper/observation/discover";
import { observeEnsemble, type EnsembleFacts } from "../../core/zookeeper/observation/observe";
import { observeSettings } from "../../core/zookeeper/observation/observe-settings";
import { setActivity } from "../activity";
import { tooManyQuestionsProblem } from "./host-logins";
import type { NamedServers } from "./host-options";
import type { MachineRegistry } from "./machine-registry";
import { toHostsArgument, withHosts, type Machine } from "./machines";
import type { OperatorPrompt } from "./operator";
import { findMembers, type SourceMembers } from "./source-members";

export interface Source extends SourceMembers {
  /** The servers' directories and supervisors. */
  readonly discovered: DiscoveredExisting;
  readonly facts: EnsembleFacts;
  readonly settings: EnsembleSettings;
  readonly clients: readonly Client[];
  /** Undefined if the ensemble has no leader. */
  readonly version?: string;
  readonly consumers: readonly ConsumerProcess[];
  /** One line for each client that no consumer driver recognizes. */
  readonly otherClients: readonly string[];
  /** A problem for each client that was left out, because `init` has stopped asking about host keys. */
  readonly unasked: readonly Problem[];
}

/** A client process that a consumer driver has recognized. */
interface ConsumerProcess {
  readonly machine: Machine;
  readonly recognized: RecognizedConsumer;
}

interface ObservedClient {
  readonly client: Client;
  /** Undefined if no consumer driver recognizes the client. */
  readonly recognized: RecognizedConsumer | undefined;
}

interface Observation extends Pick<Source, "discovered" | "facts" | "settings"> {
  readonly clients: readonly ObservedClient[];
  /** A line for each server that has more connections than could be listed in `clients`. */
  readonly unlistedConnections: readonly string[];
}

export async function findSource(
  named: NamedServers,
  registry: MachineRegistry,
  operator: OperatorPrompt,
): Promise<Source> {
  const members = await findMembers(named, registry, operator);

  const seenFromServers = await observeSource(members, { clientMachines: [] });
  const { machines: clientMachines, failures } = await registry.logInToClients(
    listAddressesToLogInTo(seenFromServers.clients),
    (tried) => setActivity(`logging in to the clients of the old servers: ${tried}`),
  );
  setActivity("looking at the clients of the old servers");
  const { discovered, facts, settings, clients, unlistedConnections } =
    clientMachines.length > 0 ? await observeSource(members, { clientMachines }) : seenFromServers;

  const loginProblems = [...failures.values()].flatMap(({ error }) => error.problems);
  return {
    ...members,
    discovered,
    facts,
    settings,
    clients: clients.map(({ client }) => client),
    version: facts.version,
    consumers: listConsumerProcesses(new Set([...members.machines, ...clientMachines]), clients),
    otherClients: [...describeUnrecognized(clients, failures), ...unlistedConnections].sort(),
    unasked: loginProblems.filter(tooManyQuestionsProblem.matches),
  };
}

/** Observes the old ensemble and its clients. Client processes are looked for on the servers and on `clientMachines`. */
function observeSource(
  { machines: servers, clientPort }: SourceMembers,
  { clientMachines }: { readonly clientMachines: readonly Machine[] },
): Promise<Observation> {
  const allMachines = [...clientMachines, ...servers];
  return withHosts(allMachines, async (getHost) => {
    const serverArgs = toHostsArgument(servers);
    const discovered = await discoverExistingEnsemble(Object.keys(serverArgs).map(getHost), { clientPort });
    const connections = { host: getHost, hostNames: Object.keys(toHostsArgument(allMachines)) };
    const ensemble = buildReadOnlyEnsemble({ hosts: serverArgs, clientPort }, discovered).withHosts(
      connections,
    );
    const facts = await observeEnsemble(ensemble);

    const clientHosts = clientMachines.map(({ name }) => getHost(name));
    const { listed, completeness } = await observeClients(ensemble, facts, {
      hosts: clientHosts,
    });
    const clients = await Promise.all(
      listed.map((client) => recognizeClient(client, getHost, ensemble.tls?.securePort)),
    );

    const settings = await observeSettings(ensemble, facts);
    return {
      discovered,
      facts,
      settings,
      clients,
      unlistedConnections: describeUnlistedConnections(completeness),
    };
  });
}

async function recognizeClient(
  client: Client,
  getHost: (name: string) => Host,
  securePort: number | undefined,
): Promise<ObservedClient> {
  const { program } = client;
  const recognized = program && (await recognizeConsumer(program, getHost(program.host)));
  // `own` is the server's end of the connection.
  const usesTls = client.own.port === securePort;
  if (!recognized || !usesTls) return { client, recognized };
  return { client, recognized: { ...recognized, args: { ...recognized.args, secure: true } } };
}

function describeUnlistedConnections(completenessByServer: Clients["completeness"]): string[] {
  const lines: string[] = [];
  for (const [server, completeness] of completenessByServer) {
    if (completeness.kind === "complete") continue;
    const howMany = completeness.kind === "incomplete" ? completeness.count : "perhaps";
    lines.push(`${howMany} more on ${server}, which cannot be seen`);
  }
  return lines;
}

/** Lists the distinct addresses of the clients whose process was not found, and may therefore run on another host. */
function listAddressesToLogInTo(clients: readonly ObservedClient[]): string[] {
  const withoutProcess = clients.filter(({ client }) => !client.program);
  const addresses = withoutProcess
    .map(({ client }) => client.peer.address)
    .filter((address) => !isLoopback(address));
  return [...new Set(addresses)].sort(compareHostNames);
}

/** Lists the recognized clients in the order of their machines. */
function listConsumerProcesses(
  machines: Iterable<Machine>,
  clients: readonly ObservedClient[],
): ConsumerProcess[] {
  const processes: ConsumerProcess[] = [];
  for (const machine of machines) {
    for (const { client, recognized } of clients) {
      if (recognized && client.program?.host === machine.name) processes.push({ machine, recognized });
    }
  }
  return processes;
}

function describeUnrecognized(
  clients: readonly ObservedClient[],
  failedLogins: ReadonlyMap<string, FailedRequest>,
): Set<string> {
  const lines = new Set<string>();
  for (const { client, recognized } of clients) {
    if (recognized) continue;
    const failure = failedLogins.get(client.peer.address);
    const reason = failure
      ? `not looked at: ${failure.error.code}`
      : client.program && explainOmission(client.program);
    lines.add(reason ? `${formatClient(client)} (${reason})` : formatClient(client));
  }
  return lines;
}
