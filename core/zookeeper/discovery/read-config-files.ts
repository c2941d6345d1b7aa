/**
 * Reads the configuration files of a running server, as its process sees them. zoo.cfg is named after the main class on the command
 * line. From 3.5 on, the members may be in a second file, which `dynamicConfigFile` names.
 */
import { EditError } from "../../editors/errors";
import { HostUnreachable, MigrationError } from "../../engine/errors";
import { knownFact, unknownFact, type Fact } from "../../engine/fact";
import type { Host } from "../../host/contract";
import type { Listener } from "../../host/sockets";
import { BYTE_ORDER_MARK, readZooCfg } from "../config/server-files";
import { MAIN_CLASS } from "./process";

export interface ConfigFiles {
  /** The path of zoo.cfg as given on the command line. Absent if the server was started without a file. */
  readonly path?: string;
  readonly entries: ReadonlyMap<string, string>;
}

/** @throws HostUnreachable */
export async function readServerConfigFiles(host: Host, server: Listener): Promise<Fact<ConfigFiles>> {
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
): Promise<Fact<ConfigFiles>> {
  const entries = await readEntries(host, server, path);
  if ("cause" in entries)
    return unknownFact(`a configuration file that cannot be read, ${path}${entries.cause}`);
  if (entries.has(`${BYTE_ORDER_MARK}dataDir`) && !entries.has("dataDir"))
    return unknownFact(`a byte order mark before dataDir in ${path}, with which no server starts`);
  if (!entries.has("dataDir"))
    return unknownFact(`no dataDir in ${path}, although no server starts without one`);
  const dynamicPath = entries.get("dynamicConfigFile");
  if (!dynamicPath) return knownFact({ path, entries });
  const dynamic = await readEntries(host, server, dynamicPath);
  if ("cause" in dynamic)
    return unknownFact(`a dynamicConfigFile that cannot be read, ${dynamicPath}${dynamic.cause}`);
  if (dynamic.size === 0) return unknownFact(`an empty dynamicConfigFile, ${dynamicPath}`);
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

/** @returns the `cause` to append to the path if the file cannot be read, which is empty unless its content is to blame */
async function readEntries(
  host: Host,
  { pid, uid }: Listener,
  path: string,
): Promise<Map<string, string> | { readonly cause: string }> {
  try {
    const content = await host.readFile(resolveProcessPath(pid, path), uid);
    return content ? readZooCfg(String(content)) : { cause: "" };
  } catch (error) {
    if (error instanceof EditError) return { cause: ` (${error.problem.message.replace(/\.$/, "")})` };
    if (error instanceof MigrationError && !(error instanceof HostUnreachable)) return { cause: "" };
    throw error;
  }
}
