/** The configuration that a server runs on, as ZooKeeper itself reads it (`QuorumPeerConfig`, `ServerConfig`). */
import { posix } from "node:path";
import { EditError } from "../editors/errors";
import { readProperties } from "../editors/properties/parse-properties";
import { HostUnreachable, MigrationError } from "../engine/errors";
import type { Host } from "../transports/contract";
import type { Listener } from "../transports/sockets";

export interface RunningConfig {
  /** As the process was given it. Absent if there is no process, or it was started without a file. */
  readonly path?: string;
  /** Empty only if there is no process, or with `unreadable`. A relative `dataDir` or `dataLogDir` is made absolute. */
  readonly entries: ReadonlyMap<string, string>;
  /** Why the configuration is not known, as the `found` of a problem. */
  readonly unreadable?: string;
}

const MAIN_CLASS = /(^|\.)(QuorumPeerMain|ZooKeeperServerMain)$/;

/** Whether the process can be a ZooKeeper server. A proxy that holds the server's port is none. */
export function mayBeZooKeeper({ args }: Listener): boolean {
  return args.some((arg) => MAIN_CLASS.test(arg)) || /(^|\/)java$/.test(args[0] ?? "");
}

/**
 * The file is the argument after the main class, whatever its name. From 3.5 on, the members may be in a second file,
 * which `dynamicConfigFile` names.
 * @throws HostUnreachable
 */
export async function readRunningConfig(host: Host, server: Listener | undefined): Promise<RunningConfig> {
  if (server === undefined) return { entries: new Map() };
  const [path, dataDir] = argumentsOf(server);
  if (path === undefined)
    return { entries: new Map(), unreadable: `no configuration file in the arguments of pid ${server.pid}` };
  // `port dataDir [tickTime [maxClientCnxns]]` starts a standalone server without a file.
  if (dataDir !== undefined && /^\d+$/.test(path)) {
    const entries = new Map(Object.entries({ clientPort: path, dataDir }));
    return { entries: await withAbsoluteFolders(host, server, entries) };
  }
  const unreadable = (why: string) => ({ path, entries: new Map(), unreadable: why });
  const entries = await readEntries(host, server, path);
  if (!entries) return unreadable(`a configuration file that cannot be read, ${path}`);
  if (!entries.has("dataDir"))
    return unreadable(`no dataDir in ${path}, although no server starts without one`);
  const dynamicPath = entries.get("dynamicConfigFile");
  const dynamic = dynamicPath ? await readEntries(host, server, dynamicPath) : [];
  if (!dynamic) return unreadable(`a dynamicConfigFile that cannot be read, ${dynamicPath}`);
  return { path, entries: await withAbsoluteFolders(host, server, new Map([...entries, ...dynamic])) };
}

/** The arguments of the main class. Programs that wrap it in a class of their own take the file last. */
function argumentsOf({ args }: Listener): readonly string[] {
  const given = args.slice(1).filter(Boolean);
  const main = given.findLastIndex((arg) => MAIN_CLASS.test(arg));
  return main === -1 ? given.slice(-1) : given.slice(main + 1);
}

/** ZooKeeper drops blanks around keys and values. @returns undefined if the file is missing or cannot be read */
async function readEntries(
  host: Host,
  { pid }: Listener,
  path: string,
): Promise<Map<string, string> | undefined> {
  try {
    // Only the kernel can resolve `..` behind a link.
    const text = await host.readFile(path.startsWith("/") ? path : `/proc/${pid}/cwd/${path}`);
    if (text === undefined) return undefined;
    const entries = [...readProperties(text.toString("utf8"))];
    return new Map(entries.map(([key, value]) => [key.trim(), value.trim()]));
  } catch (error) {
    if (error instanceof EditError) return undefined;
    if (error instanceof MigrationError && !(error instanceof HostUnreachable)) return undefined;
    throw error;
  }
}

async function withAbsoluteFolders(
  host: Host,
  { pid }: Listener,
  entries: ReadonlyMap<string, string>,
): Promise<ReadonlyMap<string, string>> {
  const relative = [...entries].filter(
    ([key, value]) => /^data(Log)?Dir$/.test(key) && !value.startsWith("/"),
  );
  if (relative.length === 0) return entries;
  const { stdout } = await host.script('readlink "/proc/$1/cwd"', [String(pid)]);
  const absolute = relative.map(([key, value]) => [key, posix.join(stdout.trim(), value)] as const);
  return new Map([...entries, ...absolute]);
}

/**
 * Whether the process uses the files that we see (else `hidden` says why not), and keeps its log where its configuration
 * says (else `unknownConfig`).
 */
export async function compareFiles(
  host: Host,
  { pid }: Listener,
  { path = "", entries }: RunningConfig,
): Promise<{ readonly hidden?: string; readonly unknownConfig?: string }> {
  const dataDir = entries.get("dataDir") ?? "";
  const logDir = entries.get("dataLogDir") ?? dataDir;
  const paths = [path, dataDir, logDir].filter((one) => one.startsWith("/"));
  const { stdout } = await host.script(COMPARE_FILES, [String(pid), logDir, ...paths]);
  const [, mounted] = /^mounted=(.*)/m.exec(stdout) ?? [];
  const [, log] = /^log=(.*)/m.exec(stdout) ?? [];
  if (mounted)
    return { hidden: `a server with mounts of its own (pid ${pid}): its ${mounted} is not the host's` };
  return log ? { unknownConfig: `a server that writes ${log}, while ${path} has its logs in ${logDir}` } : {};
}

/**
 * $1 pid $2 the folder of the logs; then paths. Prints each path that is another file for the process, and each open log
 * in another folder. A mount namespace alone says nothing: systemd's PrivateTmp makes one, too.
 */
const COMPARE_FILES = `
pid=$1 logs=$2; shift 2
for path in "$@"; do
  [ ! -e "/proc/$pid/root$path" ] || [ "/proc/$pid/root$path" -ef "$path" ] || echo "mounted=$path"
done
find "/proc/$pid/fd" -lname '*/version-2/log.*' -printf '%l\\n' 2>/dev/null | while read -r log; do
  [ "\${log%/*}" -ef "$logs/version-2" ] || echo "log=$log"
done`;
