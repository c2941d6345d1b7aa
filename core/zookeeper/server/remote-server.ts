/** The production implementation of {@link Server}, which reaches ZooKeeper through the server's host. */
import type { Duplex } from "node:stream";
import type { Observation } from "../../engine/step";
import type { Endpoint, Host, HostsByName } from "../../host/contract";
import { RESERVED_ADDRESS, type Late, type SrvrAnswer } from "../protocol/srvr";
import { askPatiently, askSrvr, askWord } from "./ask-server";
import type { Answer, Word } from "../protocol/four-letter-words";
import type { ConnectOptions, ZooKeeperClient } from "../protocol/client";
import { connectZooKeeper } from "../protocol/client/connect";
import type { StoppedServer } from "./disable";
import { disableServer, isDisabled } from "./disable";
import type {
  Ensemble,
  MakeServer,
  Member,
  QuorumAddress,
  Server,
  StartOptions,
  StatusOptions,
  StopOptions,
} from "./ensemble";
import { containerAddressOf, type ServerPort } from "../discovery/process";
import { startServer } from "./start-server";
import { stopServer } from "./stop-server";
import { observeStopped } from "./stopped";
import { allPortsOf } from "../config/client-ports";
import { joinSecured } from "../security/quorum-login";
import { startClientTls } from "../security/tls";

export const remoteServer: MakeServer = (member, ensemble, hosts) =>
  new RemoteServer(member, ensemble, hosts);

class RemoteServer implements Server {
  readonly name: string;
  readonly address: string;
  declare readonly observer?: true;
  readonly #ensemble: Ensemble;
  readonly #hosts: HostsByName;

  constructor({ name, address, observer }: Member, ensemble: Ensemble, hosts: HostsByName) {
    this.name = name;
    this.address = address;
    if (observer) this.observer = observer;
    this.#ensemble = ensemble;
    this.#hosts = hosts;
  }

  get ensemble(): Ensemble {
    return this.#ensemble;
  }

  get host(): Host {
    return this.#hosts.host(this.name);
  }

  get endpoint(): ServerPort {
    return this.#endpointAt(this.ensemble.clientPort);
  }

  get folders(): Server["folders"] {
    return { data: this.ensemble.dataDir, log: this.ensemble.dataLogDir };
  }

  status({ quick, from, address }: StatusOptions = {}): Promise<SrvrAnswer> {
    const endpoint = {
      ...this.endpoint,
      host: from ?? this.host,
      address: address ?? (from ? this.address : this.endpoint.address),
    };
    return this.#pastFirewall(endpoint, quick ? askSrvr : askPatiently);
  }

  observeStopped(patienceMs?: number): Promise<Observation<never>> {
    return observeStopped(this.#hosts, this.endpoint, patienceMs);
  }

  start(how?: StartOptions): Promise<void> {
    return startServer(this, how);
  }

  async stop({ disable, kill, detach }: StopOptions = {}): Promise<void> {
    if (disable) await this.disable();
    await stopServer(this.endpoint, this.ensemble.commandsOn(this.name).stop, { kill, detach });
  }

  disable(): Promise<void> {
    return disableServer(this.host, this.#stopped());
  }

  isDisabled(): Promise<boolean> {
    return isDisabled(this.host, this.#stopped());
  }

  connect(options?: ConnectOptions): Promise<ZooKeeperClient> {
    return connectZooKeeper(this.endpoint, options);
  }

  async ask(word: Word): Promise<Answer | Late> {
    // `cons` lists only the connections of the port on which it is asked (`ConsCommand`).
    const ports = word === "cons" ? allPortsOf(this.ensemble) : [this.ensemble.clientPort];
    const answers = await Promise.all(
      ports.map((port) => this.#pastFirewall(this.#endpointAt(port), (endpoint) => askWord(endpoint, word))),
    );
    const texts = answers.flatMap((answer) => (answer.kind === "answered" ? answer.text : []));
    return answers.find(({ kind }) => kind !== "answered") ?? { kind: "answered", text: texts.join("") };
  }

  joinQuorum({ address, port, isSecured }: QuorumAddress): Promise<Duplex> {
    // A containerized server is configured with a name or wildcard address that is meaningless on the host.
    const dial = async () => this.host.dial(port, (await containerAddressOf(this.endpoint)) ?? address);
    return isSecured ? joinSecured(this.endpoint, address, dial) : dial();
  }

  #endpointAt(port: number): ServerPort {
    const { inContainers, mayForward, dataDir, tls } = this.ensemble;
    const isLocal = tls?.isPlainLocal && port === tls.plainPort;
    const endpoint = {
      host: this.host,
      port,
      ...(inContainers && { containedWith: dataDir }),
      ...(isLocal ? { address: "127.0.0.1" } : mayForward && { address: RESERVED_ADDRESS }),
    };
    return port === tls?.securePort
      ? { ...endpoint, secure: (socket) => startClientTls(socket, endpoint) }
      : endpoint;
  }

  /**
   * Falls back to the container's address, because the published port of a replicating server is closed but its host
   * still reaches the container.
   */
  async #pastFirewall<Said extends { readonly kind: string }>(
    endpoint: Endpoint,
    ask: (endpoint: Endpoint) => Promise<Said>,
  ): Promise<Said> {
    const answer = await ask(endpoint);
    const isClosed = answer.kind === "refused" && endpoint.address === undefined;
    const address = isClosed ? await containerAddressOf(this.endpoint) : undefined;
    return address === undefined ? answer : ask({ ...endpoint, address });
  }

  #stopped(): StoppedServer {
    const { dataDir, dataLogDir, servers } = this.ensemble;
    return { dataDir, dataLogDir, alone: servers.length === 1 };
  }
}
