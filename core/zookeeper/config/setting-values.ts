/**
 * Reads the values of server settings exactly as ZooKeeper parses them.
 *
 * ZooKeeper has no single rule: most switches ignore case, some require an exact spelling, and integers are decimal in
 * zoo.cfg but may be octal or hexadecimal as system properties. Use these functions instead of comparing a setting's text.
 */

/**
 * The settings of one server, by zoo.cfg key or, for other JVM properties, by flag (`-Djute.maxbuffer`). Values may be
 * secrets, so print only the values of inherited keys.
 */
export type Settings = ReadonlyMap<string, string>;

/** The settings of an ensemble's running servers. */
export interface EnsembleSettings {
  readonly version?: string;
  /** Keyed by server name. */
  readonly servers: ReadonlyMap<string, Settings>;
}

/** ZooKeeper's default size limit for a request or znode, in bytes. @see org.apache.jute.BinaryInputArchive */
export const DEFAULT_JUTE_MAX_BUFFER = 0xfffff;

/** ZooKeeper's default for `maxClientCnxns`, the limit of connections from one address. */
export const DEFAULT_MAX_CLIENT_CONNECTIONS = 60;

/** Returns whether the server has this switch on, applying ZooKeeper's default if it is not set. */
export function isEnabled(settings: Settings, key: keyof typeof SWITCHES): boolean {
  return SWITCHES[key](settings.get(key)?.trim());
}

/** Returns the value that the server uses, applying ZooKeeper's default if the setting is missing or malformed. */
export function readInteger(settings: Settings, key: keyof typeof INTEGERS): number {
  const { parse, fallback } = INTEGERS[key];
  return parse(settings.get(key)?.trim() ?? "") ?? fallback;
}

/** Returns `initLimit` × `tickTime`, or undefined for a standalone server, which needs no `initLimit`. */
export function readInitLimitMs(settings: Settings): number | undefined {
  const ticks = parseDecimal(settings.get("initLimit")?.trim() ?? "") ?? 0;
  return ticks > 0 ? ticks * readInteger(settings, "tickTime") : undefined;
}

/** Splits a whitelist into its four-letter words. `*` stands for all words. */
export function parseWhitelist(list: string | undefined): string[] {
  return (list ?? "").split(/[\s,]+/).filter(Boolean);
}

/** Returns whether two spellings of a setting, such as `True` and `true`, mean the same to the server. */
export function isSameValue(key: string, left: string | undefined, right: string | undefined): boolean {
  if (left === undefined || right === undefined) return left === right;
  return parseValue(key, left) === parseValue(key, right);
}

/** Lists the numeric settings whose value ZooKeeper would reject or silently ignore. */
export function findMalformedIntegers(settings: Settings): string[] {
  const malformed: string[] = [];
  for (const [key, text] of settings) {
    const integer = isKeyOf(INTEGERS, key)
      ? INTEGERS[key]
      : OTHER_INTEGERS.find(({ keys }) => keys.test(key));
    if (integer && integer.parse(text.trim()) === undefined) malformed.push(key);
  }
  return malformed;
}

function parseValue(key: string, text: string): boolean | number | string {
  const settings = new Map([[key, text]]);
  if (isKeyOf(SWITCHES, key)) return isEnabled(settings, key);
  return isKeyOf(INTEGERS, key) ? readInteger(settings, key) : text;
}

function isKeyOf<Table extends object>(table: Table, key: string): key is keyof Table & string {
  return Object.hasOwn(table, key);
}

/**
 * Parses like `Boolean.parseBoolean` and `QuorumPeerConfig.parseBoolean`: only `true`, in any case, turns the switch
 * on.
 */
const parseBooleanDefaultFalse = (text: string | undefined) => text?.toLowerCase() === "true";
const parseBooleanDefaultTrue = (text: string | undefined) => parseBooleanDefaultFalse(text ?? "true");
const createExactWordMatcher = (word: string) => (text: string | undefined) => text === word;

const SWITCHES = {
  // Read by ZooKeeper's QuorumPeerConfig class.
  localSessionsEnabled: parseBooleanDefaultFalse,
  standaloneEnabled: parseBooleanDefaultTrue,
  quorumListenOnAllIPs: parseBooleanDefaultFalse,
  sslQuorum: parseBooleanDefaultFalse,
  portUnification: parseBooleanDefaultFalse,
  "quorum.auth.enableSasl": parseBooleanDefaultFalse,
  "quorum.auth.serverRequireSasl": parseBooleanDefaultFalse,
  "quorum.auth.learnerRequireSasl": parseBooleanDefaultFalse,
  // Read by ZooKeeper's NettyServerCnxnFactory, EphemeralType and QuorumPeer.
  "client.portUnification": parseBooleanDefaultFalse,
  extendedTypesEnabled: parseBooleanDefaultFalse,
  emulate353TTLNodes: parseBooleanDefaultFalse,
  "-Dreadonlymode.enabled": parseBooleanDefaultFalse,
  // Read by ZooKeeper's ZooKeeperServer class.
  enforceQuota: parseBooleanDefaultFalse,
  allowSaslFailedClients: parseBooleanDefaultFalse,
  "digest.enabled": parseBooleanDefaultTrue,
  "closeSessionTxn.enabled": parseBooleanDefaultTrue,
  skipACL: createExactWordMatcher("yes"),
  // Read by ZooKeeper's ZKAuditProvider and AdminServerFactory.
  "audit.enable": parseBooleanDefaultFalse,
  "admin.enableServer": (text: string | undefined) => text !== "false",
  // Read by ZooKeeper's Leader class.
  leaderServes: (text: string | undefined) => text !== "no",
  // Read by ZooKeeper's AuthenticationHelper, DigestAuthenticationProvider and SaslServerCallbackHandler.
  sessionRequireClientSASLAuth: parseBooleanDefaultFalse,
  "enforce.auth.enabled": parseBooleanDefaultFalse,
  "DigestAuthenticationProvider.enabled": parseBooleanDefaultTrue,
  "kerberos.removeHostFromPrincipal": createExactWordMatcher("true"),
  "kerberos.removeRealmFromPrincipal": createExactWordMatcher("true"),
  // Read by ZooKeeper's X509Util. From 3.9 on, FIPS mode defaults to on, so callers must check the version.
  "ssl.hostnameVerification": parseBooleanDefaultTrue,
  "ssl.quorum.hostnameVerification": parseBooleanDefaultTrue,
  "fips-mode": parseBooleanDefaultFalse,
};

const INTEGERS = {
  // Read by ZooKeeper's QuorumPeerConfig. A session timeout of -1 means that it is derived from tickTime.
  tickTime: { parse: parseDecimal, fallback: 3000 },
  minSessionTimeout: { parse: parseDecimal, fallback: -1 },
  maxSessionTimeout: { parse: parseDecimal, fallback: -1 },
  maxClientCnxns: { parse: parseDecimal, fallback: DEFAULT_MAX_CLIENT_CONNECTIONS },
  // Read by ZooKeeper's ServerCnxnFactory, ZooKeeperServer and BinaryInputArchive.
  maxCnxns: { parse: decodeInteger, fallback: 0 },
  maxResponseCacheSize: { parse: decodeInteger, fallback: 400 },
  "-Djute.maxbuffer": { parse: decodeInteger, fallback: DEFAULT_JUTE_MAX_BUFFER },
  // Read by ZooKeeper's JettyAdminServer and PrometheusMetricsProvider.
  "admin.serverPort": { parse: decodeInteger, fallback: 8080 },
  "metricsProvider.httpPort": { parse: parseDecimal, fallback: 7000 },
};

/** Integer settings that are only validated. The names are from ZooKeeper's administrator's guide. */
const OTHER_INTEGERS = [
  // Read by QuorumPeerConfig.
  {
    keys: /^(initLimit|syncLimit|connectToLearnerMasterLimit|electionAlg|clientPortListenBacklog)$/,
    parse: parseDecimal,
  },
  {
    keys: /^(secureClientPort|observerMasterPort|autopurge\.(snapRetainCount|purgeInterval)|quorum\.cnxn\.threads\.size)$/,
    parse: parseDecimal,
  },
  // Read as system properties.
  {
    keys: /^(snapCount|globalOutstandingLimit|commitLogCount|cnxTimeout|maxBatchSize)$/,
    parse: decodeInteger,
  },
  {
    keys: /^(preAllocSize|snapSizeLimitInKb|txnLogSizeLimitInKb|flushDelay|fsync\.warningthresholdms)$/,
    parse: decodeInteger,
  },
];

/** Parses like Java's `Integer.parseInt`, but returns undefined for invalid text. */
function parseDecimal(text: string): number | undefined {
  return /^[+-]?\d+$/.test(text) ? toInt32(Number(text)) : undefined;
}

/**
 * Parses like Java's `Integer.decode`, which `Integer.getInteger` applies to system properties: `0x` and `#` are hex,
 * `0` is octal.
 */
function decodeInteger(text: string): number | undefined {
  const [, sign, hexDigits] = /^([+-]?)(?:0x|#)([\da-f]+)$/i.exec(text) ?? [];
  if (hexDigits !== undefined) return toInt32(parseInt(`${sign}${hexDigits}`, 16));
  if (/^[+-]?0[0-7]*$/.test(text)) return toInt32(parseInt(text, 8));
  if (/^[+-]?[1-9]\d*$/.test(text)) return toInt32(parseInt(text, 10));
  return undefined;
}

function toInt32(value: number): number | undefined {
  return value >= -(2 ** 31) && value < 2 ** 31 ? value : undefined;
}
