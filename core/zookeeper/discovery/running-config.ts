/**
 * The configuration that a server runs on, as ZooKeeper itself reads it (`QuorumPeerConfig`, `ServerConfig`): from its
 * files, as its process sees them, and from the properties of its JVM.
 */
import { posix } from "node:path";
import { EditError } from "../../editors/errors";
import { readProperties } from "../../editors/properties/parse-properties";
import { HostUnreachable, MigrationError } from "../../engine/errors";
import { ABSENT, attempt, known, unknown, type Fact } from "../../engine/fact";
import type { Host } from "../../host/contract";
import { firstAndRest, look } from "../../host/look";
import type { Listener } from "../../host/sockets";
import { MAIN_CLASS } from "./process";
import { propertiesIn } from "../config/settings";

export interface RunningConfig {
  /** As the process was given it. Absent if it was started without a file. */
  readonly path?: string;
  /** By their keys in zoo.cfg, also those that the JVM has as `-Dzookeeper.KEY`. Values may be secrets. */
  readonly entries: ReadonlyMap<string, string>;
  /** The JVM's other properties, such as `jute.maxbuffer`. */
  readonly properties: ReadonlyMap<string, string>;
  /** As the host sees them. */
  readonly folders: { readonly dataDir: string; readonly dataLogDir: string };
  /** The folders that exist only in the process's mount namespace. `folders` has them as the process sees them. */
  readonly hiddenFolders?: readonly ("dataDir" | "dataLogDir")[];
  /** Set if it has a network of its own. */
  readonly container?: Container;
}

export interface Container {
  /** The networks that it reaches without a router, such as `172.17.0.0/16`. */
  readonly subnets: readonly string[];
  /** Whether it has the host's /run/pulumi-zookeeper. A following server needs that: see `disable.ts`. */
  readonly sharesRun: boolean;
}

/**
 * The file is the argument after the main class, whatever its name. From 3.5 on, the members may be in a second file,
 * which `dynamicConfigFile` names.
 * @returns absent if there is no process
 * @throws HostUnreachable
 */
export async function readRunningConfig(
  host: Host,
  server: Listener | undefined,
): Promise<Fact<RunningConfig>> {
  return server ? attempt(`the configuration of pid ${server.pid}`, readConfig(host, server)) : ABSENT;
}

async function readConfig(host: Host, server: Listener): Promise<Fact<RunningConfig>> {
  const files = await readFiles(host, server);
  if (files.state !== "known") return files;
  const { path, entries } = files.value;
  const dataDir = entries.get("dataDir") ?? "";
  const dataLogDir = entries.get("dataLogDir") ?? dataDir;
  const found = await look(host, AS_SEEN, { args: [String(server.pid), dataDir, dataLogDir] });
  const seen = new Map(found("folder").map(firstAndRest));
  const hiddenFolders = (["dataDir", "dataLogDir"] as const).filter((key) => found("hidden").includes(key));
  const onHost = hiddenFolders.includes("dataDir") ? dataDir : seen.get("data");
  const logsOnHost = hiddenFolders.includes("dataLogDir") ? dataLogDir : seen.get("logs");
  if (onHost === undefined || logsOnHost === undefined) {
    const folder = onHost === undefined ? dataDir : dataLogDir;
    return unknown(`a server (pid ${server.pid}) whose ${folder} is no folder of the host, nor a volume`);
  }
  const [log] = found("stray");
  if (log && !hiddenFolders.includes("dataLogDir"))
    return unknown(`a server that writes ${log}, while ${path} has its logs in ${dataLogDir}`);
  // The JVM reads these variables before its arguments, and the last of them after.
  const ofJvm = propertiesIn([...found("before"), ...server.args, ...found("after")]);
  const subnets = found("subnet").map(readSubnet);
  return known({
    path,
    entries: new Map([...ofJvm.entries, ...entries]),
    properties: ofJvm.properties,
    folders: { dataDir: trimSlash(onHost), dataLogDir: trimSlash(logsOnHost) },
    ...(hiddenFolders.length > 0 && { hiddenFolders }),
    ...(found("network").length > 0 && { container: { subnets, sharesRun: found("run").length > 0 } }),
  });
}

async function readFiles(
  host: Host,
  server: Listener,
): Promise<Fact<Pick<RunningConfig, "path" | "entries">>> {
  const [path, dataDir, tickTime, maxClientCnxns] = argumentsOf(server);
  if (path === undefined) return unknown(`no configuration file in the arguments of pid ${server.pid}`);
  // `port dataDir [tickTime [maxClientCnxns]]` starts a standalone server without a file.
  if (dataDir !== undefined && /^\d+$/.test(path)) {
    const given = Object.entries({ clientPort: path, dataDir, tickTime, maxClientCnxns });
    return known({ entries: new Map(given.flatMap(([key, value]) => (value ? [[key, value]] : []))) });
  }
  const entries = await readEntries(host, server, path);
  if (!entries) return unknown(`a configuration file that cannot be read, ${path}`);
  if (!entries.has("dataDir")) return unknown(`no dataDir in ${path}, although no server starts without one`);
  const dynamicPath = entries.get("dynamicConfigFile");
  const dynamic = dynamicPath ? await readEntries(host, server, dynamicPath) : new Map<string, string>();
  if (!dynamic || (dynamicPath && dynamic.size === 0))
    return unknown(`a dynamicConfigFile that cannot be read, ${dynamicPath}`);
  return known({ path, entries: new Map([...entries, ...dynamic]) });
}

/** The arguments of the main class. Programs that wrap it in a class of their own take the file last. */
function argumentsOf({ args }: Listener): readonly string[] {
  const given = args.slice(1).filter(Boolean);
  const main = given.findLastIndex((arg) => MAIN_CLASS.test(arg));
  return main === -1 ? given.slice(-1) : given.slice(main + 1);
}

/** The path under which the host finds a file of that process. Only the kernel can resolve `..` behind a link. */
export function pathSeenBy(pid: number, path: string): string {
  return path.startsWith("/") ? `/proc/${pid}/root${path}` : `/proc/${pid}/cwd/${path}`;
}

/** ZooKeeper drops blanks around keys and values. @returns undefined if the file is missing or cannot be read */
async function readEntries(
  host: Host,
  { pid }: Listener,
  path: string,
): Promise<Map<string, string> | undefined> {
  try {
    const text = await host.readFile(pathSeenBy(pid, path));
    if (text === undefined) return undefined;
    const entries = [...readProperties(text.toString("utf8"))];
    return new Map(entries.map(([key, value]) => [key.trim(), value.trim()]));
  } catch (error) {
    if (error instanceof EditError) return undefined;
    if (error instanceof MigrationError && !(error instanceof HostUnreachable)) return undefined;
    throw error;
  }
}

export function trimSlash(path: string): string {
  return posix.normalize(path).replace(/(?<=.)\/+$/, "");
}

/** `000011AC 0000FFFF` of /proc/net/route → `172.17.0.0/16` */
function readSubnet(line: string): string {
  const [address, mask] = firstAndRest(line);
  const bits = parseInt(mask, 16).toString(2).replaceAll("0", "").length;
  return `${[...Buffer.from(address, "hex")].reverse().join(".")}/${bits}`;
}

/**
 * $1 pid $2 dataDir $3 dataLogDir, as the process has them. Prints each folder as the host sees it, or that only the
 * process sees it, and each open log in another folder.
 *
 * A volume is a mount of the process that shows a part of a file system of the host (proc(5), mountinfo). The root of a
 * container does not count: the host sees it only while the container runs.
 */
const AS_SEEN = `
pid=$1
[ -d "/proc/$pid/fd" ] || { echo "pid $pid has ended" >&2; exit 1; }
on_host() {
  case $1 in /*) inside=$1 ;; *) inside=$(readlink "/proc/$pid/cwd")/$1 ;; esac
  if [ "/proc/$pid/root$inside" -ef "$inside" ]; then printf '%s\\n' "$inside"; return; fi
  inside=$inside awk '
    function below(path, top) { sub(/\\/$/, "", top); return index(path "/", top "/") == 1 ? substr(path, length(top) + 1) : "-" }
    FNR == NR { if ($5 != "/" && (rest = below(ENVIRON["inside"], $5)) != "-") { device[++n] = $3; place[n] = $4 rest }; next }
    { for (i = 1; i <= n; i++) if (device[i] == $3 && (rest = below(place[i], $4)) != "-") print ($5 == "/" ? "" : $5) rest }
  ' "/proc/$pid/mountinfo" /proc/self/mountinfo | while read -r escaped; do
    outside=$(printf %b "$escaped")
    [ ! "/proc/$pid/root$inside" -ef "$outside" ] || { printf '%s\\n' "$outside"; break; }
  done
}
data=$(on_host "$2") logs=$(on_host "$3")
[ -z "$data" ] || printf 'folder=data %s\\n' "$data"
[ -z "$logs" ] || printf 'folder=logs %s\\n' "$logs"
exists_for_process() { case $1 in /*) [ -d "/proc/$pid/root$1" ] ;; *) [ -d "/proc/$pid/cwd/$1" ] ;; esac; }
[ -n "$data" ] || ! exists_for_process "$2" || echo hidden=dataDir
[ -n "$logs" ] || ! exists_for_process "$3" || echo hidden=dataLogDir
find "/proc/$pid/fd" -lname '*/version-2/log.*' -printf '%l\\n' 2>/dev/null | while read -r log; do
  [ "/proc/$pid/root\${log%/*}" -ef "$logs/version-2" ] || printf 'stray=%s\\n' "$log"
done
tr '\\0' '\\n' < "/proc/$pid/environ" |
  sed -n 's/^JAVA_TOOL_OPTIONS=/before=/p; s/^JDK_JAVA_OPTIONS=/before=/p; s/^_JAVA_OPTIONS=/after=/p'
[ "$(readlink "/proc/$pid/ns/net")" != "$(readlink /proc/self/ns/net)" ] || exit 0
echo network=own
awk 'NR > 1 && $3 == "00000000" { print "subnet=" $2, $8 }' "/proc/$pid/net/route"
for run in /run /run/pulumi-zookeeper; do [ ! "/proc/$pid/root$run" -ef "$run" ] || echo run=shared; done`;
