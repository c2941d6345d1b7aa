/** The logins and certificates of one server, from the files that its settings name. */
import type { X509Certificate } from "node:crypto";
import { lt } from "semver";
import { defineProblem, Refusal } from "../../engine/errors";
import { ifKnown } from "../../engine/fact";
import type { Host } from "../../host/contract";
import type { EnsembleArgs } from "../config/args";
import { settingsOf } from "../config/config-files";
import { mayBeZooKeeper, processesOf, type ServerPort } from "../discovery/process";
import { pathSeenBy, readRunningConfig, type RunningConfig } from "../discovery/running-config";
import { JAAS, type Settings, settingsIn } from "../config/settings";
import { filesOn } from "../config/security-files";
import { parseJaas, type LoginModule } from "./jaas";
import { readChain, readTrusted, type Configured, type TlsPrefix } from "./stores";
import { isEnabled } from "../config/setting-values";

export interface Certificates {
  readonly own: X509Certificate;
  /** The server's certificate, followed by the issuer certificates that the server presents. */
  readonly chain: readonly X509Certificate[];
  /** Undefined if the server uses the JVM's default trust store. */
  readonly trusted?: readonly X509Certificate[];
}

export interface Credentials {
  readonly server: Configured;
  /** The sections of the server's JAAS file. */
  readonly jaas: ReadonlyMap<string, LoginModule>;
  /** The login module that authenticates clients. */
  readonly login?: LoginModule;
  readonly tls: Partial<Record<TlsPrefix, Certificates>>;
}

/** Reads no files for a server without logins and TLS. @throws Refusal if a file is missing or cannot be opened */
export async function readCredentials(server: Configured): Promise<Credentials> {
  const { settings } = server;
  const jaas = await readJaas(server);
  const tls: Credentials["tls"] = {};
  for (const prefix of tlsIn(settings)) {
    const [chain, trusted] = await Promise.all([readChain(server, prefix), readTrusted(server, prefix)]);
    tls[prefix] = { own: chain[0] as X509Certificate, chain, trusted };
  }
  return { server, jaas, login: jaas.get(sectionOf(settings, "server")), tls };
}

export async function readJaas(server: Configured): Promise<Map<string, LoginModule>> {
  const path = server.settings.get(JAAS)?.replace(/^=?(file:)?/, "");
  return parseJaas(path ? String(await server.readFile(path, JAAS)) : "");
}

/** The setting that names each section of the JAAS file, and its default. */
const SECTIONS = {
  server: ["sasl.serverconfig", "Server"],
  quorumServer: ["quorum.auth.server.saslLoginContext", "QuorumServer"],
  learner: ["quorum.auth.learner.saslLoginContext", "QuorumLearner"],
} as const;

export function sectionOf(settings: Settings, use: keyof typeof SECTIONS): string {
  return settings.get(SECTIONS[use][0]) ?? SECTIONS[use][1];
}

/** Lists the setting prefixes of the connections that use TLS: client connections, quorum connections, or both. */
export function tlsIn(settings: Settings): TlsPrefix[] {
  return [
    ...(settings.has("secureClientPort") || isEnabled(settings, "client.portUnification")
      ? (["ssl"] as const)
      : []),
    ...(isEnabled(settings, "sslQuorum") || isEnabled(settings, "portUnification")
      ? (["ssl.quorum"] as const)
      : []),
  ];
}

/**
 * Makes the default TLS protocol of the client port explicit. Releases before 3.9.2 default to TLS 1.2 only, and later
 * releases to TLS 1.3 only (`X509Util.DEFAULT_PROTOCOL`). Their clients have the same defaults, so a new server with
 * its own default would lock old clients out.
 */
export function withTlsProtocol(settings: Settings, version: string | undefined): Settings {
  const isDefault = !settings.has("ssl.protocol") && !settings.has("ssl.enabledProtocols");
  return isDefault && tlsIn(settings).includes("ssl") && version !== undefined && lt(version, "3.9.2-0")
    ? new Map([...settings, ["ssl.enabledProtocols", "TLSv1.2"]])
    : settings;
}

/** Returns the settings and files of a running server, as its process sees them. */
export function configuredBy(host: Host, pid: number, config: RunningConfig): Configured {
  const readFile = async (path: string, setting: string) => {
    const content = path === "" ? undefined : await host.readFile(pathSeenBy(pid, path));
    if (content === undefined) throw new Refusal([goneSinceStart(host.name, path, setting)]);
    return content;
  };
  return { host, pid, settings: settingsIn(config), readFile };
}

/**
 * Reads the configuration of the server on this port. Undefined if no server listens or the configuration is
 * unreadable.
 */
export async function configuredAt(endpoint: ServerPort): Promise<Configured | undefined> {
  const process = (await processesOf(endpoint)).find(mayBeZooKeeper);
  const config = ifKnown(await readRunningConfig(endpoint.host, process));
  return process && config && configuredBy(endpoint.host, process.pid, config);
}

/** Returns the settings and files of a server that we install. A file that is not in `files` must exist on the host. */
export function configuredFor(host: Host, args: EnsembleArgs): Configured {
  const readFile = async (path: string, setting: string) => {
    const given = filesOn(args.files, host.name).find((file) => file.path === path);
    const content = given?.read() ?? (path.startsWith("/") ? await host.readFile(path) : undefined);
    if (content === undefined) throw new Refusal([notGiven(host.name, path, setting)]);
    return content;
  };
  return { host, settings: settingsOf(args), readFile };
}

const goneSinceStart = defineProblem(
  "security-file-gone",
  (where: string, path: string, setting: string) => ({
    where,
    found: `no file ${path} (${setting})`,
    expected:
      "the file that the server was started with: it is compared with the other side, and a rollback needs it",
    fix: "Put it back.",
  }),
);

const notGiven = defineProblem("security-file-missing", (where: string, path: string, setting: string) => ({
  where,
  found: path === "" ? `no ${setting}` : `no file ${path} (${setting})`,
  expected: "a file of the new host's own, which only your site can make",
  fix:
    path === ""
      ? "Set it in zooCfg, and give the file in files."
      : `Add to the ensemble: files: { NAME: { path: ${path}, localPath: "secrets/{host}.NAME" } }. docs/secured.md also says how to go without it.`,
}));
