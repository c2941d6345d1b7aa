/**
 * Which settings of an ensemble its clients depend on, and so what a new ensemble inherits from the old one. Names and
 * defaults are those of ZooKeeper's administrator's guide. A property of the JVM that is no key of zoo.cfg is written
 * as its flag: `-Djute.maxbuffer`. Pure.
 */
import { lt } from "semver";
import { isLocal, NO_PORT } from "./client-ports";
import { isSameValue, readInteger } from "./setting-values";

/** The settings of one server. Values may be secrets: print only those of keys that are inherited. */
export type Settings = ReadonlyMap<string, string>;

/**
 * - `behaviour`: inherited. Clients may notice if it differs.
 * - `access`: inherited. If it differs, clients lose rights, or get more.
 * - `site`: only the site can give it to the new hosts: a secret, or a class of its own.
 * - `own`: belongs to the old hosts and their installation.
 * - `unknown`: not inherited, and listed in the preview.
 */
export type Kind = "behaviour" | "access" | "site" | "own" | "unknown";

export const WORDS = "4lw.commands.whitelist";
export const JAAS = "-Djava.security.auth.login.config";
export const KRB5_CONF = "-Djava.security.krb5.conf";

/** The first that matches counts. `since`: older servers ignore the setting. */
const KINDS: readonly { readonly kind: Kind; readonly keys: RegExp; readonly since?: string }[] = [
  { kind: "behaviour", keys: /^(tickTime|(init|sync)Limit|m(in|ax)SessionTimeout|maxClientCnxns)$/ },
  { kind: "behaviour", keys: /^(globalOutstandingLimit|4lw\.commands\.whitelist)$/ },
  { kind: "behaviour", keys: /^-D(jute\.maxbuffer|readonlymode\.enabled)$/ },
  { kind: "behaviour", keys: /^(extendedTypesEnabled|emulate353TTLNodes)$/, since: "3.5.0" },
  { kind: "behaviour", keys: /^(maxCnxns|-Dznode\.container\.\w+)$/, since: "3.5.0" },
  { kind: "behaviour", keys: /^enforceQuota$/, since: "3.7.0" },
  { kind: "access", keys: /^(skipACL|superUser|allowSaslFailedClients|requireClientAuthScheme)$/ },
  {
    kind: "access",
    keys: /^(authProvider\..+|kerberos\.remove(Host|Realm)FromPrincipal|security\.auth_to_local)$/,
  },
  {
    kind: "access",
    keys: /^(X509AuthenticationProvider\.superUser|DigestAuthenticationProvider\.(enabled|digestAlg))$/,
  },
  {
    kind: "access",
    keys: /^(sessionRequireClientSASLAuth|enforce\.auth\.(enabled|schemes))$/,
    since: "3.6.0",
  },
  { kind: "site", keys: /^(DigestAuthenticationProvider\.superDigest|ssl\..*supplier\.class)$/ },
  // It opens a file of the old host. Whether the new one's file opens is checked.
  { kind: "own", keys: /^ssl\..*\.password$/ },
  {
    kind: "access",
    keys: /^(-Djava\.security\.(auth\.login\.config|krb5\.\w+)|sasl\.serverconfig|quorum\.auth\..+)$/,
  },
  {
    kind: "access",
    keys: /^(secureClientPort|(client\.)?portUnification|sslQuorum|ssl\..+)$/,
    since: "3.5.0",
  },
  { kind: "behaviour", keys: /^(serverCnxnFactory|fips-mode|quorum\.cnxn\.threads\.size)$/ },
  {
    kind: "own",
    keys: /^(data(Log)?Dir|clientPort|(secureC|c)lientPortAddress|server\.\d+|peerType|dynamicConfigFile|version)$/,
  },
  { kind: "own", keys: /^(autopurge|admin|metricsProvider|log|root|jmx)\./ },
  { kind: "own", keys: /^(snapCount|standaloneEnabled|jaasLoginRenew|leader\.maxTimeToWaitForEpoch)$/ },
  {
    kind: "own",
    keys: /^-D(log4j|logback\.|kafka\.logs\.dir|file\.encoding|com\.sun\.management\.|java\.awt\.)/,
  },
];

/** What can be written into zoo.cfg, or among the JVM's flags, as it is. */
const PLAIN = { entry: /^[\x20-\x5b\x5d-\x7e]{1,2000}$/, flag: /^[\w./:-]{1,200}$/ };

/** @param version of the server that has it, if that is known */
export function kindOf(key: string, value: string, version?: string): Kind {
  if (key === "clientPort" ? value === NO_PORT : /lientPortAddress$/.test(key) && isLocal(value))
    return "access";
  if (SWITCHES.test(key) && isSameValue(key, value, "false")) return "own";
  const { kind, since } = KINDS.find(({ keys }) => keys.test(key)) ?? { kind: "unknown" };
  if (since !== undefined && version !== undefined && lt(version, `${since}-0`)) return "unknown";
  if (!isInherited(kind)) return kind;
  if (namesPlace(key) && !/^(\/|\d+$)/.test(value)) return "site";
  const isForeignClass =
    (isProvider(key) || key === "serverCnxnFactory") && !value.startsWith("org.apache.zookeeper.");
  const isPlain = /^[\w.-]+$/.test(key) && (isFlag(key) ? PLAIN.flag : PLAIN.entry).test(value);
  return isPlain && !isForeignClass && (!TICKS.includes(key) || /^[1-9]\d{0,8}$/.test(value)) ? kind : "site";
}

/** Off unless they are set. */
const SWITCHES = /^(quorum\.auth\.\w+Sasl|sslQuorum|(client\.)?portUnification)$/;

/** Whether it names a file or a port. The new servers may have another one. */
export function namesPlace(key: string): boolean {
  return (
    key === JAAS || key === KRB5_CONF || /^(secureClientPort|ssl\..*\.(location|passwordPath))$/.test(key)
  );
}

/** Those that have an argument of their own. */
export const TICKS: readonly string[] = ["tickTime", "initLimit", "syncLimit"];

export function isInherited(kind: Kind): boolean {
  return kind === "behaviour" || kind === "access";
}

export function isFlag(key: string): boolean {
  return key.startsWith("-D");
}

export function isProvider(key: string): boolean {
  return key.startsWith("authProvider.");
}

/** The settings of servers that run. */
export interface EnsembleSettings {
  readonly version?: string;
  /** By the name of the server. */
  readonly servers: ReadonlyMap<string, Settings>;
}

/** @returns the settings to inherit on which all servers agree, and the keys of the others */
export function inheritedOf({ version, servers }: EnsembleSettings) {
  const all = [...servers.values()];
  const candidates = new Map(all.flatMap((one) => [...one]).sort(([a], [b]) => a.localeCompare(b, "en")));
  const wanted = [...candidates].filter(([key, value]) => isInherited(kindOf(key, value, version)));
  const isAgreed = ([key, value]: [string, string]) =>
    all.every((settings) => isSameValue(key, settings.get(key), value));
  return {
    inherited: Object.fromEntries(wanted.filter(isAgreed)),
    differing: wanted.filter((one) => !isAgreed(one)).map(([key]) => key),
  };
}

/** The four-letter words of a list, `*` for all. */
export function wordsIn(list: string | undefined): string[] {
  return (list ?? "").split(/[\s,]+/).filter(Boolean);
}

/** For the limits: what a server goes by, with ZooKeeper's defaults. A greater number is always better for clients. */
export const LIMITS: Readonly<Record<string, (settings: Settings) => number>> = {
  maxClientCnxns: (settings) => toConnectionLimit(readInteger(settings, "maxClientCnxns")),
  maxCnxns: (settings) => toConnectionLimit(readInteger(settings, "maxCnxns")),
  maxSessionTimeout: (settings) => timeoutIn(settings, "maxSessionTimeout", 20),
  minSessionTimeout: (settings) => -timeoutIn(settings, "minSessionTimeout", 2),
  "-Djute.maxbuffer": (settings) => readInteger(settings, "-Djute.maxbuffer"),
};

/** ZooKeeper enforces a connection limit only if it is positive. */
function toConnectionLimit(value: number): number {
  return value > 0 ? value : Infinity;
}

function timeoutIn(
  settings: Settings,
  key: "minSessionTimeout" | "maxSessionTimeout",
  ticks: number,
): number {
  const given = readInteger(settings, key);
  return given === -1 ? ticks * readInteger(settings, "tickTime") : given;
}

/** ZooKeeper reads these from its file alone. Every other key of that file becomes the property `zookeeper.KEY`. */
const ONLY_IN_FILE = [
  /^(data(Log)?Dir|(secure)?[cC]lientPort(Address)?|server\.\d+|peerType|dynamicConfigFile)$/,
  /^(tickTime|maxClientCnxns|m(in|ax)SessionTimeout|(init|sync)Limit)$/,
  /^(sslQuorum|portUnification|quorum\.auth\.(\w+Sasl|\w+\.saslLoginContext|kerberos\.servicePrincipal))$/,
];

interface Properties {
  /** By their keys in zoo.cfg. */
  readonly entries: ReadonlyMap<string, string>;
  /** The JVM's other properties, such as `jute.maxbuffer`. */
  readonly properties: ReadonlyMap<string, string>;
}

/** The `-D` flags of a JVM. An item may have several. If one is given twice, the last one counts. */
export function propertiesIn(flags: readonly string[]): Properties {
  const all = flags
    .flatMap((flag) => flag.split(/\s+(?=-)/))
    .flatMap((flag) => {
      const [, key, value = ""] = /^-D([^=]+)(?:=(.*))?$/s.exec(flag.trim()) ?? [];
      return key === undefined ? [] : [{ key, short: /^zookeeper\.(.+)/.exec(key)?.[1], value }];
    });
  return {
    entries: new Map(
      all.flatMap(({ short, value }) =>
        short && !ONLY_IN_FILE.some((keys) => keys.test(short)) ? [[short, value]] : [],
      ),
    ),
    properties: new Map(all.flatMap(({ key, short, value }) => (short ? [] : [[key, value]]))),
  };
}

/** Both in one map, as `settings.ts` names them. */
export function settingsIn({ entries, properties }: Properties): Map<string, string> {
  return new Map([...entries, ...[...properties].map(([key, value]) => [`-D${key}`, value] as const)]);
}
