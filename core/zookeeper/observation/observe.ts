/**
 * The description of a running ensemble, on which all checks and plans build. It is read from the servers themselves:
 * from each one's process, which may not run on the file in conf/, and from its answer to `srvr`. `clients.ts` adds who
 * is connected.
 */
import { CommandFailed, HostUnreachable, Refusal } from "../../engine/errors";
import { ABSENT, ifKnown, known, unknown, type Fact } from "../../engine/fact";
import type { Host } from "../../host/contract";
import { defineScript } from "../../host/script";
import { connectionsOf, type Listener } from "../../host/sockets";
import type { SrvrAnswer } from "../protocol/srvr";
import { isLead } from "../protocol/srvr";
import { readMyid } from "../server/disable";
import { membersIn, normalId } from "../config/members";
import { mayBeZooKeeper, processesOf } from "../discovery/process";
import { readRunningConfig, type RunningConfig } from "../discovery/running-config";
import type { Server, Ensemble, Member } from "../server/ensemble";
import { supervisorOf } from "../discovery/supervisor";
import type { Supervisor } from "../config/supervisor-schema";

/** A file in a `version-2` folder. */
export interface StoredFile {
  /** Without folder: `snapshot.100000005`. */
  readonly name: string;
  readonly bytes: number;
}

export interface ServerFacts {
  readonly server: Member;
  /** Absent when the host cannot be reached, or cannot list its processes and files. */
  readonly seen?: SeenServer;
  /** Why not. */
  readonly unreachable?: string;
}

/** `check-visible.ts` refuses a server with an unknown fact, and one that answers although it has no process. */
export interface SeenServer {
  /** What listens on the client port. Unknown if that is a proxy. Absent, like the next two, while it is stopped. */
  readonly process: Fact<Listener>;
  readonly config: Fact<RunningConfig>;
  readonly supervisor: Fact<Supervisor>;
  /** Its id in the ensemble, also while it is stopped. */
  readonly myid?: string;
  readonly answer: SrvrAnswer;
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
  const members = all.flatMap((one) => membersIn(entriesOf(one.seen)));
  const lines = members.filter(({ id }) => id === seen?.myid);
  return lines.length > 0 && lines.every((line) => line.isObserver);
}

/** The settings of a server. Empty unless its configuration is known. */
export function entriesOf(seen: SeenServer | undefined): ReadonlyMap<string, string> {
  return ifKnown(seen?.config)?.entries ?? new Map();
}

/** Whether a process holds the server's port. */
export function hasProcess({ seen }: ServerFacts): boolean {
  return seen !== undefined && seen.process.state !== "absent";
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

/** Unlike `listFiles`, this tolerates a concurrent purge, and includes names that a server would not write. */
export const listStoredFilesScript = defineScript<{ dataDir: string; dataLogDir: string }>(
  __dirname,
  "list-stored-files.sh",
).returning((output) => ({
  snapshots: parseStoredFiles(output.all("data"), "snapshot."),
  logs: parseStoredFiles(output.all("logs"), "log."),
}));

function parseStoredFiles(lines: readonly string[], prefix: string): StoredFile[] {
  return lines.flatMap((line) => {
    const name = line.slice(line.indexOf(" ") + 1);
    return name.startsWith(prefix) ? { bytes: parseInt(line, 10), name } : [];
  });
}

async function inspect(server: Server): Promise<SeenServer> {
  const { host, endpoint, folders } = server;
  const process = processIn(await processesOf(endpoint), endpoint.port);
  const running = ifKnown(process);
  const [files, config, supervisor] = await Promise.all([
    host.query(listStoredFilesScript, { dataDir: folders.data, dataLogDir: folders.log }),
    process.state === "unknown" ? process : readRunningConfig(host, running),
    running ? supervisorOf(host, running.pid) : ABSENT,
  ]);
  const [myid, answer] = await Promise.all([
    readMyid(host, ifKnown(config)?.folders.dataDir ?? folders.data),
    server.status(),
  ]);
  return { process, config, supervisor, myid: myid && normalId(myid), answer, ...files };
}

/** A proxy beside the server's own process is that of its container's engine. */
function processIn(listeners: readonly Listener[], port: number): Fact<Listener> {
  // A process that has ended since has no arguments.
  const [first, ...others] = listeners.filter(({ args }) => args.length > 0);
  if (!first) return ABSENT;
  const [server, second] = [first, ...others].filter(mayBeZooKeeper);
  if (!server)
    return unknown(`port ${port} held by pid ${first.pid} (${first.args[0]}), which is not ZooKeeper`);
  // A child that the JVM has just forked has its arguments and its sockets.
  const isAnother = second !== undefined && second.args.join() !== server.args.join();
  return isAnother
    ? unknown(`two servers on port ${port}, pid ${server.pid} and ${second.pid}`)
    : known(server);
}

/** The host's own addresses in its connections to that port of other hosts, as its kernel reports them. */
export async function connectsFrom(host: Host, peerPort: number): Promise<string[]> {
  const connections = await connectionsOf(host, { peer: peerPort });
  return connections.map(({ own }) => own.address);
}
