/**
 * The configuration that a server runs on, as ZooKeeper itself reads it (`QuorumPeerConfig`, `ServerConfig`): from its
 * files, as its process sees them, and from the properties of its JVM.
 */
import { posix } from "node:path";
import { EditError } from "../../editors/errors";
import { readProperties } from "../../editors/properties/parse-properties";
import { HostUnreachable, MigrationError } from "../../engine/errors";
import { ABSENT, knownFact, tryObserve, unknownFact, type Fact } from "../../engine/fact";
import { omitUndefined } from "../../engine/json";
import type { Host } from "../../host/contract";
import { defineScript } from "../../host/script";
import type { Listener } from "../../host/sockets";
import { omitExpiryFlag } from "../config/expiry-flag";
import { parseJvmProperties } from "../config/jvm-properties";
import { MAIN_CLASS } from "./process";

export interface RunningConfig {
  /** The path of zoo.cfg as given on the command line. Absent if the server was started without a file. */
  readonly path?: string;
  /** Settings by zoo.cfg key, including JVM flags of the form `-Dzookeeper.KEY`. Values may be secrets. */
  readonly entries: ReadonlyMap<string, string>;
  /** The JVM's other properties, such as `jute.maxbuffer`. */
  readonly properties: ReadonlyMap<string, string>;
  /** The data directories, as paths on the host. */
  readonly directories: { readonly dataDir: string; readonly dataLogDir: string };
  /**
   * The directories that exist only in the process's mount namespace, so that the host has no path to them. For these,
   * `directories` holds the path as the process sees it.
   */
  readonly hiddenDirectories?: readonly ("dataDir" | "dataLogDir")[];
  /** The absolute path of the program, with its links unresolved. Absent if the process has a root directory of its own. */
  readonly java?: string;
  /** Set if the process has its own network namespace. */
  readonly container?: Container;
}

export interface Container {
  /** The networks that the container reaches without a router, such as `172.17.0.0/16`. */
  readonly subnets: readonly string[];
  /**
   * Whether the container shares the host's /run/pulumi-zookeeper directory, which a replicating server needs (see
   * `disable.ts`).
   */
  readonly sharesRun: boolean;
}

/** What `inspect-process.sh` finds out about a server's process. */
export interface ProcessView extends Pick<RunningConfig, "hiddenDirectories" | "java" | "container"> {
  /** The path on the host. Absent if the directory is neither a host directory nor a volume. */
  readonly dataDir?: string;
  readonly dataLogDir?: string;
  /** An open transaction log outside `dataLogDir`. */
  readonly strayLog?: string;
  /** Options from the environment that the JVM reads before its arguments, and after them. */
  readonly optionsBefore?: readonly string[];
  readonly optionsAfter?: readonly string[];
}

export const inspectProcessScript = defineScript<{ pid: number; dataDir: string; dataLogDir: string }>(
  __dirname,
  "scripts/inspect-process.sh",
  { isShared: true },
).returning((output): ProcessView => ({
  dataDir: output.first("data"),
  dataLogDir: output.first("logs"),
  hiddenDirectories: (["dataDir", "dataLogDir"] as const).filter((key) => output.all("hidden").includes(key)),
  strayLog: output.first("stray"),
  java: output.first("java"),
  optionsBefore: output.all("before"),
  optionsAfter: output.all("after").map(omitExpiryFlag),
  container: output.has("network")
    ? { subnets: output.all("subnet").map(parseSubnet), sharesRun: output.has("run") }
    : undefined,
}));

/**
 * Reads the configuration of a running server from the file that is named after the main class on its command line.
 * From 3.5 on, the members may be in a second file, which `dynamicConfigFile` names.
 * @param expected the directories that the file probably names, which saves a round trip if it does
 * @returns absent if there is no process
 * @throws HostUnreachable
 */
export async function readRunningConfig(
  host: Host,
  server: Listener | undefined,
  expected?: RunningConfig["directories"],
): Promise<Fact<RunningConfig>> {
  if (!server) return ABSENT;
  return tryObserve(`the configuration of pid ${server.pid}`, readProcessConfig(host, server, expected));
}

async function readProcessConfig(
  host: Host,
  server: Listener,
  expected?: RunningConfig["directories"],
): Promise<Fact<RunningConfig>> {
  const inspect = startInspection(host, server, expected);
  const files = await readServerConfigFiles(host, server);
  if (files.state !== "known") return files;
  const view = await inspect(getConfiguredDirectories(files.value.entries));
  return toRunningConfig(server, files.value, view);
}

/**
 * Inspecting a process needs the directories that its files name. To save a round trip, the inspection begins with the
 * `expected` ones while the files are still being read.
 * @returns a function that takes the real directories, and inspects again only if they are not the expected ones
 */
function startInspection(
  host: Host,
  { pid }: Listener,
  expected: RunningConfig["directories"] | undefined,
): (configured: RunningConfig["directories"]) => Promise<ProcessView> {
  const inspect = ({ dataDir, dataLogDir }: RunningConfig["directories"]) =>
    host.query(inspectProcessScript, { pid, dataDir, dataLogDir });
  if (!expected) return inspect;

  const earlyInspection = inspect(expected);
  // This result may never be awaited, so its failure must not become an unhandled rejection.
  earlyInspection.catch(() => undefined);
  return (configured) => {
    const isExpected =
      configured.dataDir === expected.dataDir && configured.dataLogDir === expected.dataLogDir;
    return isExpected ? earlyInspection : inspect(configured);
  };
}

/** Returns the data directories as the process sees them. */
function getConfiguredDirectories(entries: RunningConfig["entries"]): RunningConfig["directories"] {
  const dataDir = entries.get("dataDir") ?? "";
  return { dataDir, dataLogDir: entries.get("dataLogDir") ?? dataDir };
}

/** @returns unknown if the server's data is not where its files say, or cannot be located from the host */
function toRunningConfig(
  server: Listener,
  { path, entries }: Pick<RunningConfig, "path" | "entries">,
  view: ProcessView,
): Fact<RunningConfig> {
  const { hiddenDirectories = [], strayLog, optionsBefore = [], optionsAfter = [], java, container } = view;
  const configured = getConfiguredDirectories(entries);
  // A hidden directory has no path on the host, so it keeps the path that the process sees.
  const getDirectoryPath = (key: "dataDir" | "dataLogDir") =>
    hiddenDirectories.includes(key) ? configured[key] : view[key];
  const dataDir = getDirectoryPath("dataDir");
  const dataLogDir = getDirectoryPath("dataLogDir");
  if (dataDir === undefined || dataLogDir === undefined) {
    const directory = dataDir === undefined ? configured.dataDir : configured.dataLogDir;
    return unknownFact(
      `a server (pid ${server.pid}) whose ${directory} is no folder of the host, nor a volume`,
    );
  }
  if (strayLog && !hiddenDirectories.includes("dataLogDir"))
    return unknownFact(
      `a server that writes ${strayLog}, while ${path} has its logs in ${configured.dataLogDir}`,
    );

  const jvmProperties = parseJvmProperties([...optionsBefore, ...server.args, ...optionsAfter]);
  return knownFact({
    path,
    entries: new Map([...jvmProperties.entries, ...entries]),
    properties: jvmProperties.properties,
    directories: { dataDir: trimTrailingSlash(dataDir), dataLogDir: trimTrailingSlash(dataLogDir) },
    ...(hiddenDirectories.length > 0 && { hiddenDirectories }),
    ...omitUndefined({ java, container }),
  });
}

async function readServerConfigFiles(
  host: Host,
  server: Listener,
): Promise<Fact<Pick<RunningConfig, "path" | "entries">>> {
  const [pathOrPort, dataDir, tickTime, maxClientCnxns] = getMainClassArguments(server);
  if (pathOrPort === undefined)
    return unknownFact(`no configuration file in the arguments of pid ${server.pid}`);
  // `port dataDir [tickTime [maxClientCnxns]]` starts a standalone server without a file.
  if (dataDir !== undefined && /^\d+$/.test(pathOrPort)) {
    const settings = new Map<string, string>();
    for (const [key, value] of Object.entries({ clientPort: pathOrPort, dataDir, tickTime, maxClientCnxns }))
      if (value) settings.set(key, value);
    return knownFact({ entries: settings });
  }

  return readStaticAndDynamicConfig(host, server, pathOrPort);
}

/** Reads zoo.cfg at `path`, and the `dynamicConfigFile` that it may name, whose entries take precedence. */
async function readStaticAndDynamicConfig(
  host: Host,
  server: Listener,
  path: string,
): Promise<Fact<Pick<RunningConfig, "path" | "entries">>> {
  const entries = await readPropertiesFile(host, server, path);
  if (!entries) return unknownFact(`a configuration file that cannot be read, ${path}`);
  if (!entries.has("dataDir"))
    return unknownFact(`no dataDir in ${path}, although no server starts without one`);
  const dynamicPath = entries.get("dynamicConfigFile");
  if (!dynamicPath) return knownFact({ path, entries });
  const dynamic = await readPropertiesFile(host, server, dynamicPath);
  if (!dynamic || dynamic.size === 0)
    return unknownFact(`a dynamicConfigFile that cannot be read, ${dynamicPath}`);
  return knownFact({ path, entries: new Map([...entries, ...dynamic]) });
}

/** Returns the arguments of the main class. For a program with its own wrapper class, the file is the last argument. */
function getMainClassArguments({ args }: Listener): readonly string[] {
  const javaArgs = args.slice(1).filter(Boolean);
  const mainClassPosition = javaArgs.findLastIndex((arg) => MAIN_CLASS.test(arg));
  return mainClassPosition === -1 ? javaArgs.slice(-1) : javaArgs.slice(mainClassPosition + 1);
}

/**
 * Returns the host path for a path as the process sees it. Not normalized: only the kernel can resolve `..` after a
 * symlink.
 */
export function resolveProcessPath(pid: number, path: string): string {
  return path.startsWith("/") ? `/proc/${pid}/root${path}` : `/proc/${pid}/cwd/${path}`;
}

/**
 * Reads a properties file and trims keys and values, as ZooKeeper does.
 * @returns undefined if the file is missing or cannot be read
 */
async function readPropertiesFile(
  host: Host,
  { pid, uid }: Listener,
  path: string,
): Promise<Map<string, string> | undefined> {
  try {
    const text = await host.readFile(resolveProcessPath(pid, path), uid);
    if (text === undefined) return undefined;
    const entries = [...readProperties(text.toString("utf8"))];
    return new Map(entries.map(([key, value]) => [key.trim(), value.trim()]));
  } catch (error) {
    if (error instanceof EditError) return undefined;
    if (error instanceof MigrationError && !(error instanceof HostUnreachable)) return undefined;
    throw error;
  }
}

export function trimTrailingSlash(path: string): string {
  return posix.normalize(path).replace(/(?<=.)\/+$/, "");
}

/** Converts a destination and mask from /proc/net/route, such as `000011AC 0000FFFF`, to `172.17.0.0/16`. */
function parseSubnet(line: string): string {
  const [address = "", mask = ""] = line.split(" ");
  const bits = parseInt(mask, 16).toString(2).replaceAll("0", "").length;
  return `${[...Buffer.from(address, "hex")].reverse().join(".")}/${bits}`;
}
