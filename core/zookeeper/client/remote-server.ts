/** A real {@link Server}: it is reached through its host. */
import type { Duplex } from "node:stream";
import type { Observation } from "../../engine/step";
import type { Endpoint, Host } from "../../transports/contract";
import { RESERVED_ADDRESS, type Late, type SrvrAnswer } from "../status";
import { askPatiently, askSrvr, askWord } from "./ask-server";
import type { Answer, Word } from "./fourlw";
import type { ConnectOptions, ZooKeeperClient } from "./zkwire";
import { connectZooKeeper } from "./zkwire/connect";
import type { StoppedServer } from "../disable";
import { disableServer, isDisabled } from "../disable";
import type {
  Ensemble,
  HostsByName,
  MakeServer,
  Member,
  QuorumAddress,
  Server,
  StartOptions,
  StatusOptions,
  StopOptions,
} from "../ensemble";
import { containerAddressOf, type ServerPort } from "../process";
import { startServer } from "../service/start-server";
import { stopServer } from "../service/stop-server";
import { observeStopped } from "../service/stopped";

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
    const { clientPort: port, inContainers, mayForward, dataDir } = this.ensemble;
    return {
      host: this.host,
      port,
      ...(inContainers && { containedWith: dataDir }),
      ...(mayForward && { address: RESERVED_ADDRESS }),
    };
  }

  get folders(): Server["folders"] {
    return { data: this.ensemble.dataDir, log: this.ensemble.dataLogDir };
  }

  status({ quick, from, address }: StatusOptions = {}): Promise<SrvrAnswer> {
    const endpoint = {
      host: from ?? this.host,
      port: this.ensemble.clientPort,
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

  async stop({ disable, kill }: StopOptions = {}): Promise<void> {
    if (disable) await this.disable();
    await stopServer(this.endpoint, this.ensemble.commandsOn(this.name).stop, { kill });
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

  ask(word: Word): Promise<Answer | Late> {
    return this.#pastFirewall(this.endpoint, (endpoint) => askWord(endpoint, word));
  }

  async joinQuorum({ address, port }: QuorumAddress): Promise<Duplex> {
    // In a container, the configuration has a name or a wildcard that means nothing on the host.
    return this.host.dial(port, (await containerAddressOf(this.endpoint)) ?? address);
  }

  /** While a server in a container follows, its published port is closed. Its host still reaches the container. */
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
