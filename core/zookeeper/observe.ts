/**
 * Reads every fact about an ensemble that a plan uses.
 *
 * We first look at the server's own process (its configuration file and its flags), because it may not run on the file
 * in conf/. Then we ask its client port with a four-letter word. We count clients from the host's sockets before we
 * connect there ourselves, because `cons` is not allowed everywhere.
 */
import { CommandFailed, HostUnreachable, Refusal } from "../engine/errors";
import type { Host } from "../transports/contract";
import { clientsOf, connectionsOf, listenersOn } from "../transports/sockets";
import type { SrvrAnswer } from "./status";
import { isLead } from "./status";
import { readMyid } from "./disable";
import { membersIn, normalId } from "./members";
import { compareFiles, mayBeZooKeeper, readRunningConfig } from "./running-config";
import type { Server, Ensemble, Member } from "./ensemble";
import { juteMaxBufferOf } from "./ensemble-of";
import { supervisorOf, type Supervisor } from "./supervisor";

/** A file in a `version-2` folder. */
export interface StoredFile {
  /** Without folder: `snapshot.100000005`. */
  readonly name: string;
  readonly bytes: number;
}

export interface ServerFacts {
  readonly server: Member;
  /** Absent when the host cannot be reached. */
  readonly seen?: SeenServer;
  /** Why the host cannot be reached. */
  readonly unreachable?: string;
}

export interface SeenServer {
  /** The process that listens on the client port. */
  readonly pid?: number;
  /** What would start it again. */
  readonly supervisor?: Supervisor;
  /** The configuration file that the process was started with, and its entries. */
  readonly configPath?: string;
  readonly config: ReadonlyMap<string, string>;
  /** Why `config` is not what the process runs on. See `check-visible.ts`, also for `hidden`. */
  readonly unknownConfig?: string;
  /** Why the process that listens does not show us the server's clients or files. */
  readonly hidden?: string;
  /** Its id in the ensemble, also while it is stopped. */
  readonly myid?: string;
  readonly juteMaxBuffer: number;
  readonly extendedTypes: boolean;
  readonly answer: SrvrAnswer;
  /** Addresses with an established connection to the client port, one entry per connection. */
  readonly clients: readonly string[];
  readonly snapshots: readonly StoredFile[];
  readonly logs: readonly StoredFile[];
}

export interface EnsembleFacts {
  readonly servers: readonly ServerFacts[];
  /** The one server that answers as leader (or standalone); absent when there is none or more than one. */
  readonly leader?: Member;
  /** As the leader says it: `3.4.14`. */
  readonly version?: string;
}

export async function observeEnsemble(ensemble: Ensemble): Promise<EnsembleFacts> {
  const found = await Promise.all(ensemble.servers.map(observeServer));
  const servers = found.map((one) =>
    isObserver(one, found) ? { ...one, server: { ...one.server, observer: true as const } } : one,
  );
  const leaders = servers.filter(({ seen }) => seen?.answer.kind === "serving" && isLead(seen.answer.mode));
  const leader = leaders.length === 1 ? leaders[0] : undefined;
  const answer = leader?.seen?.answer;
  return {
    servers,
    leader: leader?.server,
    version: answer?.kind === "serving" ? answer.version : undefined,
  };
}

/** A server that does not serve is an observer if every configuration that names it says so. */
function isObserver({ seen }: ServerFacts, all: readonly ServerFacts[]): boolean {
  if (seen?.answer.kind === "serving") return seen.answer.mode === "observer";
  const members = all.flatMap((one) => membersIn(one.seen?.config ?? new Map()));
  const lines = members.filter(({ id }) => id === seen?.myid);
  return lines.length > 0 && lines.every((line) => line.isObserver);
}

/** The number of znodes that the leader reports. 0 if there is no leader. */
export function countZnodes({ servers, leader }: EnsembleFacts): number {
  const answer = servers.find(({ server }) => server.name === leader?.name)?.seen?.answer;
  return answer?.kind === "serving" ? answer.nodeCount : 0;
}

async function observeServer(server: Server): Promise<ServerFacts> {
  const { name, address, observer } = server;
  const member = { name, address, ...(observer && { observer }) };
  try {
    return { server: member, seen: await inspect(server) };
  } catch (error) {
    if (error instanceof HostUnreachable || error instanceof Refusal || error instanceof CommandFailed) {
      return { server: member, unreachable: error.message };
    }
    throw error;
  }
}

/** Prints `key=value` lines. $1 dataDir $2 dataLogDir. */
const LIST_FILES = `
list() { find "$2/version-2" -maxdepth 1 -type f -printf "$1=%s %f\\n" 2>/dev/null; }
list data "$1"
list logs "$2"
true`;

async function inspect(server: Server): Promise<SeenServer> {
  const { host, endpoint, folders } = server;
  const [listeners, clients] = await Promise.all([listenersOn(endpoint), clientsOf(endpoint)]);
  const listener = listeners.find(mayBeZooKeeper) ?? listeners[0];
  // A process that has ended since has no arguments.
  const proxy = listeners.find((one) => one.args.length > 0 && !mayBeZooKeeper(one));
  const args = listener?.args ?? [];
  const [{ stdout }, config, supervisor] = await Promise.all([
    host.script(LIST_FILES, [folders.data, folders.log]),
    readRunningConfig(host, listener === proxy ? undefined : listener),
    listener && supervisorOf(host, listener.pid),
  ]);
  const [myid, files, answer] = await Promise.all([
    readMyid(host, config.entries.get("dataDir") ?? folders.data),
    listener && compareFiles(host, listener, config),
    server.status(),
  ]);
  const values = (key: string) =>
    stdout
      .split("\n")
      .filter((line) => line.startsWith(`${key}=`))
      .map((line) => line.slice(key.length + 1));
  const stored = (key: string, prefix: string) => values(key).map(readStored).filter(startsWith(prefix));
  return {
    pid: listener?.pid,
    supervisor,
    configPath: config.path,
    config: config.entries,
    unknownConfig: config.unreadable ?? files?.unknownConfig,
    hidden: proxy
      ? `port ${endpoint.port} held by pid ${proxy.pid} (${proxy.args[0]}), which is not ZooKeeper`
      : files?.hidden,
    myid: myid && normalId(myid),
    juteMaxBuffer: juteMaxBufferOf(args),
    extendedTypes:
      config.entries.get("extendedTypesEnabled") === "true" ||
      args.includes("-Dzookeeper.extendedTypesEnabled=true"),
    answer,
    clients,
    snapshots: stored("data", "snapshot."),
    logs: stored("logs", "log."),
  };
}

/** The host's own addresses in its connections to that port of other hosts, as its kernel reports them. */
export async function connectsFrom(host: Host, peerPort: number): Promise<string[]> {
  const connections = await connectionsOf(host, { peer: peerPort });
  return connections.map(({ own }) => own.address);
}

function readStored(line: string): StoredFile {
  const blank = line.indexOf(" ");
  return { bytes: Number(line.slice(0, blank)), name: line.slice(blank + 1) };
}

function startsWith(prefix: string) {
  return (file: StoredFile) => file.name.startsWith(prefix);
}
