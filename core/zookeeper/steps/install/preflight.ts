/** Looks at every host before ZooKeeper is installed on any. `check-preflight.ts` judges what was found. */
import { namesOf } from "../../../arguments/hosts";
import type { Problem } from "../../../engine/errors";
import { CommandFailed, HostUnreachable, Refusal } from "../../../engine/errors";
import type { Host } from "../../../host/contract";
import type { RuntimeContext } from "../definition/runtime";
import { listenersOnPorts, type Listener } from "../../../host/sockets";
import type { Server } from "../../server/ensemble";
import type { EnsembleArgs } from "../../config/args";
import { homeOf } from "../../config/args";
import { NO_LOG_PATTERN } from "../../protocol/files/file-name";
import { checkFolders } from "./check-folders";
import { lookAtJava, type JavaFacts } from "./java";
import { firstAndRest, look, type Found } from "../../../host/look";
import { allPortsOf } from "../../config/client-ports";
import { clientPortsOf } from "../../server/ensemble-of";
import { OBSTACLES, readObstacles } from "./obstacles";
import { ifKnown } from "../../../engine/fact";
import { allServersOn } from "../../discovery/process";
import { readRunningConfig } from "../../discovery/running-config";

export interface HostFacts {
  readonly name: string;
  readonly unreachable?: string;
  readonly seen?: SeenHost;
}

export interface SeenHost extends JavaFacts {
  /** The ports that we need and somebody already listens on, with the process. */
  readonly listeners: ReadonlyMap<number, Listener>;
  /** Free KiB on the disk of each folder. The folder may not exist yet. */
  readonly freeKiB: ReadonlyMap<string, number>;
  readonly memoryKiB: number;
  /** Host clock minus operator clock. */
  readonly clockOffsetMs: number;
  readonly isRoot: boolean;
  readonly missingTools: readonly string[];
  /** The myid in dataDir. */
  readonly myid?: string;
  /** Version of another installed release that is configured for the same dataDir: `3.7.1`. */
  readonly otherVersion?: string;
  /** Whether the release is unpacked. */
  readonly unpacked: boolean;
  readonly runsSystemd?: boolean;
  /** The file of a unit that has the name of ours, and is another one. */
  readonly otherUnit?: string;
  /** Older data that does not belong to the user that the servers run as, each with its owner. */
  readonly foreignFiles: ReadonlyMap<string, string>;
  /** Reasons not to give the folders to the servers' user, or why a server could not use them. */
  readonly folders?: readonly Problem[];
  /** Pids of running ZooKeeper servers, other than ours, that keep their data in dataDir or dataLogDir. */
  readonly dataUsers?: readonly number[];
  /** Another ZooKeeper that listens on our client port, and how many znodes it serves. */
  readonly otherServer?: { readonly pid: number; readonly znodes?: number };
}

/** What is looked up separately, once we know that the host can be reached. */
type SeenLater = keyof JavaFacts | "listeners" | "otherServer" | "dataUsers" | "folders";

/** The files that disable a server are not older data. We wrote them as root, and remove them before the server starts. */
const LOOK = `
home=$1 data=$2 user=$3; shift 3
date +%s%3N | sed 's/^/clock=/'
id -u | sed 's/^/uid=/'
sed -n 's/^MemTotal: *\\([0-9]*\\).*/memory=\\1/p' /proc/meminfo
for tool in sha512sum tar runuser flock sync; do command -v $tool >/dev/null || echo "missing=$tool"; done
[ -r "$data/myid" ] && sed -n '1s/^/myid=/p' "$data/myid"
[ -x "$home/bin/zkServer.sh" ] && echo unpacked=yes
[ -d /run/systemd/system ] && echo systemd=yes
for unit in /etc/systemd/system/zookeeper.service /run/systemd/system/zookeeper.service /usr/lib/systemd/system/zookeeper.service /lib/systemd/system/zookeeper.service /etc/init.d/zookeeper; do
  [ -e "$unit" ] || continue
  grep -qF "$1/apache-zookeeper-" "$unit" || echo "unit=$unit"
  break
done
[ -e "$home/conf/zoo.cfg" ] || grep -lxF "dataDir=$data" "$1"/apache-zookeeper-*-bin/conf/zoo.cfg 2>/dev/null |
  sed -n 's|.*/apache-zookeeper-\\(.*\\)-bin/conf/zoo.cfg$|other=\\1|p'
for dir in "$2" "$3"; do
  [ -d "$dir/version-2" ] || continue
  echo data=yes
  other=$dir/version-2
  ! id -u "$user" >/dev/null 2>&1 || other=$(find -H "$dir/version-2" -name '${NO_LOG_PATTERN}' -prune -o ! -user "$user" -print | head -n 1)
  [ -z "$other" ] || echo "foreign=$(stat -L -c %U "$other") $other"
done
for dir in "$@"; do
  at=$dir
  while [ ! -d "$at" ]; do at=$(dirname "$at"); done
  df -Pk "$at" | awk -v dir="$dir" 'NR==2 {print "free=" $4 " " dir}'
done
[ -x "$home/bin/zkServer.sh" ] || {${OBSTACLES}
}
true`;

export async function preflight(runtime: RuntimeContext, args: EnsembleArgs): Promise<HostFacts[]> {
  return Promise.all(namesOf(args.hosts).map((name) => observeHost(runtime, args, name)));
}

async function observeHost(runtime: RuntimeContext, args: EnsembleArgs, name: string): Promise<HostFacts> {
  try {
    const folders = [args.installDir, args.dataDir, args.dataLogDir, args.logDir];
    const server = runtime.ensemble("target").server(name);
    const { host } = server;
    const asked = new Date();
    const given = [homeOf(args), args.dataDir, args.runAs, ...folders];
    const found = await look(host, LOOK, { args: given, timeoutMs: 20_000 });
    const seen = readLook(found, asked.getTime(), new Date().getTime());
    const [listeners, java, unfit, dataUsers] = await Promise.all([
      // Without root, we may not see which process uses a port. That problem comes first.
      seen.isRoot ? portsTaken(host, args) : new Map<number, Listener>(),
      lookAtJava(host, args),
      seen.isRoot ? checkFolders(host, args) : [],
      seen.isRoot && found("data").length > 0 ? findDataUsers(host, args) : [],
    ]);
    const otherServer = await observeOther(server, args, listeners.get(server.endpoint.port));
    return {
      name,
      seen: {
        ...seen,
        ...java,
        listeners,
        otherServer,
        dataUsers,
        folders: [...unfit, ...readObstacles(name, found)],
      },
    };
  } catch (error) {
    if (error instanceof HostUnreachable || error instanceof Refusal || error instanceof CommandFailed) {
      return { name, unreachable: error.message };
    }
    throw error;
  }
}

/** Those of the ensemble's ports that somebody listens on. */
async function portsTaken(host: Host, args: EnsembleArgs): Promise<Map<number, Listener>> {
  const taken = await listenersOnPorts(
    host,
    portsOf(args).map(([, port]) => port),
  );
  // If several processes share a port, the first one counts.
  return new Map(taken.reverse().map((listener) => [listener.port, listener]));
}

/** Finds other servers in our data directories, whatever their ports, and also through links and volumes. */
async function findDataUsers(host: Host, args: EnsembleArgs): Promise<number[]> {
  const others = (await allServersOn(host)).filter((process) => !isOurs(args, process));
  const pids = others.map(async (process) => {
    const folders = ifKnown(await readRunningConfig(host, process))?.folders;
    if (!folders) return [];
    const directories = [args.dataDir, args.dataLogDir, folders.dataDir, folders.dataLogDir];
    return (await look(host, SHARES_DATA, { args: directories }))("shared").length > 0 ? [process.pid] : [];
  });
  return (await Promise.all(pids)).flat();
}

/** $1 $2 our data directories $3 $4 those of another server. */
const SHARES_DATA = `
for ours in "$1" "$2"; do
  for theirs in "$3" "$4"; do [ ! "$ours/version-2" -ef "$theirs/version-2" ] || echo shared=yes; done
done`;

async function observeOther(
  server: Server,
  args: EnsembleArgs,
  listener: Listener | undefined,
): Promise<SeenHost["otherServer"]> {
  const isServer = listener?.args.some((arg) => /^org\.apache\.zookeeper\.server\./.test(arg));
  if (!listener || !isServer || isOurs(args, listener)) return undefined;
  const answer = await server.status({ quick: true });
  return { pid: listener.pid, znodes: answer.kind === "serving" ? answer.nodeCount : undefined };
}

function readLook(values: Found, asked: number, answered: number): Omit<SeenHost, SeenLater> {
  const pairs = (key: string) => values(key).map(firstAndRest);
  const clock = Number(values("clock")[0]);
  return {
    freeKiB: new Map(pairs("free").map(([free, dir]) => [dir, Number(free)])),
    memoryKiB: Number(values("memory")[0]),
    // The host read its clock between our question and its answer. Only a time outside of that is an offset.
    clockOffsetMs: clock < asked ? clock - asked : clock > answered ? clock - answered : 0,
    isRoot: values("uid")[0] === "0",
    missingTools: values("missing"),
    myid: values("myid")[0],
    otherVersion: values("other")[0],
    unpacked: values("unpacked")[0] === "yes",
    runsSystemd: values("systemd")[0] === "yes",
    otherUnit: values("unit")[0],
    foreignFiles: new Map(pairs("foreign").map(([owner, path]) => [path, owner])),
  };
}

/** Whether this is the server that we manage: it runs with the configuration in our own folder. */
export function isOurs(args: EnsembleArgs, listener: Listener): boolean {
  const home = homeOf(args);
  return listener.args.some((arg) => arg === `${home}/bin/../conf/zoo.cfg` || arg === `${home}/conf/zoo.cfg`);
}

/** The ports that the ensemble needs, each with the argument that sets it. */
export function portsOf(args: EnsembleArgs): [string, number][] {
  const own = clientPortsOf(args);
  const ports: [string, number][] = [
    ...allPortsOf(own).map((port): [string, number] => [
      port === own.tls?.securePort ? "zooCfg.secureClientPort" : "clientPort",
      port,
    ]),
    ["peerPort", args.peerPort],
    ["electionPort", args.electionPort],
  ];
  if (args.metrics !== false) ports.push(["metrics.port", args.metrics.port]);
  return ports;
}
