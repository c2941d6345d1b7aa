/**
 * An ensemble and its servers, whether we installed it or its owners run it with their own commands. This is the only
 * way to talk to ZooKeeper. It is made from the current arguments (`ensemble-of.ts`), and is never stored.
 */
import type { Duplex } from "node:stream";
import { gte } from "semver";
import { ifReachable, UnknownHost } from "../../engine/errors";
import type { ActiveSide } from "../../engine/operation";
import type { Observation } from "../../engine/step";
import type { Host, HostsByName } from "../../host/contract";
import type { Late, SrvrAnswer } from "../protocol/srvr";
import type { Answer, Word } from "../protocol/four-letter-words";
import type { ConnectOptions, ZooKeeperClient } from "../protocol/client";
import type { ServerPort } from "../discovery/process";
import type { ClientPorts } from "../config/client-ports";
import type { Commands } from "../config/supervisor-schema";

export interface Server {
  /** Short name of its host. */
  readonly name: string;
  /** What clients dial. */
  readonly address: string;
  /** Set if it was found to have no vote. */
  readonly observer?: true;
  /** With all of its servers. */
  readonly ensemble: Ensemble;
  readonly host: Host;
  /** Its client port on its host, for the firewall and the kernel's list of sockets. */
  readonly endpoint: ServerPort;
  readonly folders: { readonly data: string; readonly log: string };

  /** What ZooKeeper says of itself. @throws HostUnreachable */
  status(options?: StatusOptions): Promise<SrvrAnswer>;
  /** Whether it neither listens nor answers anywhere. @param patienceMs see `server/stopped.ts` */
  observeStopped(patienceMs?: number): Promise<Observation<never>>;
  /** Enables it, and starts it unless it runs. Resolves when it answers, with a quorum or without. */
  start(how?: StartOptions): Promise<void>;
  /** Resolves when its process is gone. */
  stop(how?: StopOptions): Promise<void>;
  /** Keeps it from starting, see `disable.ts`. Does nothing if its disk is not writable: ask {@link isDisabled}. */
  disable(): Promise<void>;
  isDisabled(): Promise<boolean>;

  /** Opens a session. */
  connect(options?: ConnectOptions): Promise<ZooKeeperClient>;
  /** Sends a four-letter word, and waits as long as a busy server may need. `cons` has the clients of every port. */
  ask(word: Word): Promise<Answer | Late>;
  /** Connects as a follower would. @param at as the configuration of the running server has it */
  joinQuorum(at: QuorumAddress): Promise<Duplex>;
}

export interface StatusOptions {
  /** Gives up after 2 s, not 10. For when others wait, and a silent server may count as down. @default false */
  readonly quick?: boolean;
  /** The host that asks, at the address that clients use. @default its own */
  readonly from?: Host;
  /** Another address to ask at. */
  readonly address?: string;
}

export interface StartOptions {
  /** Whether it follows the other ensemble live. Then it starts only while its client port is closed. @default false */
  readonly follows?: boolean;
  /** Whether it must not delete containers and TTL znodes, see `server/expiry.ts`. @default false */
  readonly suspendsExpiry?: boolean;
}

export interface StopOptions {
  /** Disables it first, so that no supervisor starts it again. @default false */
  readonly disable?: boolean;
  /** Kills it before the stop command runs, as a power cut does. For when clients wait. @default false */
  readonly kill?: boolean;
  /** Does not wait for the stop command once the process is gone; the next start does. For when clients wait. @default false */
  readonly detach?: boolean;
}

/** Where followers connect to a server that leads: `server.N=address:port:…`. */
export interface QuorumAddress {
  readonly address: string;
  readonly port: number;
  /** Whether the leader takes only servers with TLS or a login. @default false */
  readonly isSecured?: boolean;
}

/** The status of one of several servers. `answer` is missing if its host cannot be reached. */
export interface ServerStatus {
  readonly server: Server;
  readonly name: string;
  readonly answer?: SrvrAnswer;
}

/** What only running servers show of an ensemble that we did not install. A step that needs one has it in its params. */
export interface EnsembleTraits {
  /** As installed, or as its servers report it. Undefined if nobody has seen them run. */
  readonly version?: string;
  /** The largest request and the largest znode that its servers read, in bytes. ZooKeeper's default: 1 048 575. */
  readonly juteMaxBuffer: number;
  /** Whether `extendedTypesEnabled=true`. Without it, servers delete TTL nodes at start, as dead ephemerals. */
  readonly extendedTypes: boolean;
}

export type Member = Pick<Server, "name" | "address" | "observer">;

export interface Installation {
  /** Folder that holds bin/, conf/ and lib/. */
  readonly home: string;
  readonly runAs: string;
  readonly maxHeap: string;
  /** The log in which a server reports the digest of what it loaded. Undefined before 3.6, or if digests are off. */
  readonly digestLog?: string;
}

export type Settings = Omit<Ensemble, Derived | "servers"> & {
  readonly servers: readonly Member[];
  /** See {@link Ensemble.only}. */
  readonly view?: readonly string[];
};
type Derived =
  | "connectString"
  | "addresses"
  | "voters"
  | "quorum"
  | "server"
  | "status"
  | "only"
  | "with"
  | "overTls"
  | "on";

/** Makes the servers of an ensemble. Tests pass fakes. */
export type MakeServer = (member: Member, ensemble: Ensemble, hosts: HostsByName) => Server;

export class Ensemble implements EnsembleTraits, ClientPorts {
  declare readonly side: ActiveSide;
  declare readonly clientPort: number;
  declare readonly tls?: ClientPorts["tls"];
  declare readonly dataDir: string;
  declare readonly dataLogDir: string;
  /** For the server of that name. */
  declare readonly commandsOn: (server: string) => Commands;
  /** Whether servers run in containers that have a network of their own. */
  declare readonly inContainers?: boolean;
  /** Whether its hosts may forward its client port to the other ensemble. Then we dial it at the reserved address. */
  declare readonly mayForward?: true;
  /** The argument `acceptEmptyMajority`, see `server/member-data.ts`. */
  declare readonly acceptsEmptyMajority?: true;
  declare readonly version?: string;
  declare readonly juteMaxBuffer: number;
  declare readonly extendedTypes: boolean;
  /** The content of its znode /zookeeper/config, which clients may follow. Undefined if that is not known. */
  declare readonly membership?: string;
  /** Present if this package installed the ensemble. */
  declare readonly managed?: Installation;
  readonly servers: readonly Server[];
  readonly #settings: Settings;
  readonly #makeServer: MakeServer;
  readonly #hosts: HostsByName;

  /** @param hosts absent for an offline plan */
  constructor(settings: Settings, makeServer: MakeServer, hosts: HostsByName = NO_HOSTS) {
    const { view, ...all } = settings;
    Object.assign(this, all);
    this.#settings = settings;
    this.#makeServer = makeServer;
    this.#hosts = hosts;
    if (view) {
      const whole = new Ensemble(all, makeServer, hosts);
      this.servers = view.map((name) => whole.server(name));
    } else this.servers = all.servers.map((member) => makeServer(member, this, hosts));
  }

  /** What clients dial: one for each server, such as `10.0.0.1:2181`. */
  get addresses(): string[] {
    return this.servers.map(({ address }) => `${address}:${this.clientPort}`);
  }

  get connectString(): string {
    return this.addresses.join(",");
  }

  /** The same ensemble without its observers. */
  get voters(): Ensemble {
    return this.only(this.servers.filter(({ observer }) => !observer).map(({ name }) => name));
  }

  /** How many voters make a quorum. */
  get quorum(): number {
    return quorumOf(this.servers);
  }

  /** @throws UnknownHost */
  server(name: string): Server {
    const server = this.servers.find((one) => one.name === name);
    if (server) return server;
    throw new UnknownHost(name, namesIn(this));
  }

  /** Asks all servers at the same time. */
  status(options?: StatusOptions): Promise<ServerStatus[]> {
    return Promise.all(
      this.servers.map(async (server) => ({
        server,
        name: server.name,
        answer: await ifReachable(server.status(options)),
      })),
    );
  }

  /** A view with these servers alone, in that order. Each still belongs to the whole ensemble. @throws UnknownHost */
  only(names: readonly string[]): Ensemble {
    return new Ensemble({ ...this.#settings, view: names }, this.#makeServer, this.#hosts);
  }

  /** The same ensemble with what was found on its hosts. @param found.observers names of servers without a vote */
  with({
    observers = [],
    ...traits
  }: Partial<EnsembleTraits & Pick<Ensemble, "mayForward">> & Observers): Ensemble {
    const servers = this.#settings.servers.map(({ name, address, observer }) =>
      observer || observers.includes(name) ? { name, address, observer: true as const } : { name, address },
    );
    const found = Object.fromEntries(Object.entries<unknown>(traits).filter(([, one]) => one !== undefined));
    return new Ensemble({ ...this.#settings, ...found, servers }, this.#makeServer, this.#hosts);
  }

  /** The same ensemble at its TLS port, if it has one. */
  overTls(): Ensemble {
    const clientPort = this.tls?.securePort ?? this.clientPort;
    return new Ensemble({ ...this.#settings, clientPort }, this.#makeServer, this.#hosts);
  }

  /** The same ensemble, reached through these hosts. */
  on(hosts: HostsByName): Ensemble {
    return new Ensemble(this.#settings, this.#makeServer, hosts);
  }
}

type Observers = { readonly observers?: readonly string[] };

const NO_HOSTS: HostsByName = {
  hostNames: [],
  host(name) {
    throw new Error(`${name} was asked through an ensemble that has no hosts: use the context's`);
  },
};

export function namesIn({ servers }: { readonly servers: readonly Pick<Server, "name">[] }): string[] {
  return servers.map(({ name }) => name);
}

/** Names of those that were found to have no vote, for a step's params. */
export function observersIn({ servers }: { readonly servers: readonly Member[] }): string[] {
  return namesIn({ servers: servers.filter(({ observer }) => observer) });
}

/** `zk-old1, zk-old2` */
export function formatServers(ensemble: Parameters<typeof namesIn>[0]): string {
  return namesIn(ensemble).join(", ");
}

/** How many of the voters among them make a quorum. */
export function quorumOf(members: readonly Member[]): number {
  return Math.floor(members.filter(({ observer }) => !observer).length / 2) + 1;
}

/** Containers came with 3.5. If nobody has seen the version, we assume that the servers do not know them. */
export function knowsContainers({ version }: Pick<EnsembleTraits, "version">): boolean {
  return version !== undefined && gte(version, "3.5.0-alpha");
}

export interface FromTo {
  readonly from: Ensemble;
  readonly to: Ensemble;
}
