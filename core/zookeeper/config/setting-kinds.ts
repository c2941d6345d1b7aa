/**
 * Says, for each of ZooKeeper's settings, whether a new ensemble inherits it from the old one.
 *
 * There is one list for each kind of setting. No key matches two of these lists, so their order does not matter, and a new
 * setting goes into the group that fits its subject. Only `EXCEPTIONS` overlaps with the lists, and it takes precedence.
 *
 * Names come from ZooKeeper's administrator's guide. A JVM property that is not a zoo.cfg key is written as its flag, such as
 * `-Djute.maxbuffer`.
 */

/**
 * The lists in this file assign four kinds:
 * - `behaviour`: inherited. Clients may notice if it differs.
 * - `access`: inherited. If it differs, clients lose rights, or get more.
 * - `site`: a secret or a custom class, which only the operator can provide for the new hosts.
 * - `own`: not inherited, because it belongs to the old hosts and their installation, or only tunes their speed.
 *
 * `classifySetting` in settings.ts adds the other three:
 * - `address`: binds a port. `inherited-bindings.ts` decides what the new servers get instead.
 * - `ignored`: the server's release does not read it. Its value may be a secret.
 * - `unknown`: in no list, so not inherited, and named in the preview. Its value may be a secret.
 */
export type SettingKind = "behaviour" | "access" | "site" | "own" | "address" | "ignored" | "unknown";

/** Settings with a common subject. */
interface SettingGroup {
  /** Whole keys, and patterns for families of keys. */
  readonly keys: readonly (string | RegExp)[];
  /** The first release that reads these settings, if older releases ignore them. */
  readonly since?: string;
}

interface SettingRule extends SettingGroup {
  readonly kind: SettingKind;
}

/** @returns undefined if the key is in no list */
export function findSettingRule(key: string): SettingRule | undefined {
  const matchesKey = (pattern: string | RegExp) =>
    typeof pattern === "string" ? pattern === key : pattern.test(key);
  return RULES.find(({ keys }) => keys.some(matchesKey));
}

/** Settings whose kind differs from that of their family in the lists below. */
const EXCEPTIONS: readonly SettingRule[] = [
  // The rest of `ssl.*` is `access`. A supplier is a custom class.
  { kind: "site", keys: [/^ssl\..*supplier\.class$/] },
  // The rest of `ssl.*` is `access`. The passwords belong to the old host's key stores, and the preflight checks separately
  // that the new host's stores open.
  { kind: "own", keys: [/^ssl\..*\.password$/] },
  // The rest of `nio.*` is `own`.
  { kind: "behaviour", keys: ["nio.sessionlessCnxnTimeout"], since: "3.5.0" },
  // The rest of `admin.*` is `own`. These matter only if the user turns the target's admin server on.
  {
    kind: "access",
    keys: [
      "admin.forceHttps",
      "admin.needClientAuth",
      "admin.portUnification",
      "admin.snapshot.enabled",
      "admin.restore.enabled",
      "admin.rateLimiterIntervalInMS",
    ],
    since: "3.5.0",
  },
];

const BEHAVIOUR: readonly SettingGroup[] = [
  // Timeouts.
  { keys: ["tickTime", "initLimit", "syncLimit", "minSessionTimeout", "maxSessionTimeout"] },
  // Limits on connections and requests.
  { keys: ["maxClientCnxns", "globalOutstandingLimit", "-Djute.maxbuffer", "jute.maxbuffer.extrasize"] },
  { keys: ["maxCnxns", "clientPortListenBacklog"], since: "3.5.0" },
  { keys: ["enforceQuota"], since: "3.7.0" },
  // Throttling.
  {
    keys: [
      /^connection_throttle_\w+$/,
      /^request_throttle_\w+$/,
      /^request_stale_\w+$/,
      /^largeRequest\w+$/,
      "throttled_op_wait_time",
    ],
    since: "3.6.0",
  },
  // Features that clients can use.
  { keys: ["4lw.commands.whitelist", "-Dreadonlymode.enabled", "closeSessionTxn.enabled"] },
  { keys: ["extendedTypesEnabled", "emulate353TTLNodes", /^-Dznode\.container\.\w+$/], since: "3.5.0" },
  // Connections from clients.
  { keys: ["serverCnxnFactory", "clientTcpKeepAlive"] },
  { keys: [/^netty\.server\..+$/, "netty.advancedFlowControl.enabled"], since: "3.5.0" },
  // Connections between servers.
  {
    keys: [
      "tcpKeepAlive",
      "quorum.cnxn.threads.size",
      "leader.maxConcurrentSnapSyncs",
      "leader.maxConcurrentDiffSyncs",
    ],
  },
  // TLS.
  { keys: ["fips-mode"] },
  { keys: ["sslQuorumReloadCertFiles", "client.certReload"], since: "3.5.0" },
];

const ACCESS: readonly SettingGroup[] = [
  // ACLs, and who may bypass them.
  {
    keys: [
      "skipACL",
      "superUser",
      /^superUser\..+$/,
      "X509AuthenticationProvider.superUser",
      "letAnySaslUserDoX",
    ],
  },
  { keys: ["enableEagerACLCheck"], since: "3.6.0" },
  // The ways to log in.
  {
    keys: [
      /^authProvider\..+$/,
      "DigestAuthenticationProvider.enabled",
      "DigestAuthenticationProvider.digestAlg",
      "ensembleAuthName",
    ],
  },
  // Whether clients must log in.
  { keys: ["requireClientAuthScheme", "allowSaslFailedClients"] },
  { keys: ["sessionRequireClientSASLAuth", "enforce.auth.enabled", "enforce.auth.schemes"], since: "3.6.0" },
  // SASL.
  { keys: ["-Djava.security.auth.login.config", "sasl.serverconfig", /^quorum\.auth\..+$/] },
  // Kerberos.
  {
    keys: [
      /^-Djava\.security\.krb5\.\w+$/,
      "kerberos.canonicalizeHostNames",
      "kerberos.removeHostFromPrincipal",
      "kerberos.removeRealmFromPrincipal",
      "security.auth_to_local",
    ],
  },
  // TLS.
  {
    keys: ["secureClientPort", "client.portUnification", "portUnification", "sslQuorum", /^ssl\..+$/],
    since: "3.5.0",
  },
  // The JVM's own restrictions on TLS.
  { keys: [/^-Djdk\.tls\..+$/, "-Dcom.sun.net.ssl.checkRevocation", "-Dcom.sun.security.enableCRLDP"] },
  // Auditing.
  { keys: ["audit.enable"], since: "3.6.0" },
];

const SITE: readonly SettingGroup[] = [
  // Secrets.
  { keys: ["SASLAuthenticationProvider.superPassword", "DigestAuthenticationProvider.superDigest"] },
  // Custom classes and security policies.
  {
    keys: [
      "audit.impl.class",
      "-Djava.security.manager",
      "-Djava.security.policy",
      "-Djava.security.properties",
    ],
  },
];

const OWN: readonly SettingGroup[] = [
  // Directories and ports.
  {
    keys: [
      "dataDir",
      "dataLogDir",
      "clientPort",
      "observerMasterPort",
      "quorumListenOnAllIPs",
      /^multiAddress\./,
    ],
  },
  // Members and their roles.
  {
    keys: [
      /^server\.\d+$/,
      "peerType",
      "dynamicConfigFile",
      "version",
      "standaloneEnabled",
      "reconfigEnabled",
      "leaderServes",
    ],
  },
  // Elections.
  {
    keys: [
      "electionAlg",
      "electionPortBindRetry",
      "cnxTimeout",
      "quorumCnxnTimeoutMs",
      "leader.maxTimeToWaitForEpoch",
      /^fastleader\./,
    ],
  },
  // How followers and observers catch up.
  { keys: ["commitLogCount", "snapshotSizeFactor", "syncEnabled", /^learner\./, /^observer\./] },
  // Snapshots.
  {
    keys: [
      "snapCount",
      "snapSizeLimitInKb",
      "snapshot.compression.method",
      "snapshot.trust.empty",
      "digest.enabled",
      /^autopurge\./,
    ],
  },
  // The transaction log.
  {
    keys: [
      "preAllocSize",
      "txnLogSizeLimitInKb",
      "forceSync",
      "fsync.warningthresholdms",
      "flushDelay",
      "maxBatchSize",
      "maxWriteQueuePollTime",
    ],
  },
  // Caches and threads.
  { keys: ["maxResponseCacheSize", "maxGetChildrenResponseCacheSize", /^commitProcessor\./, /^nio\./] },
  // Logging.
  { keys: [/^log\./, /^root\./, /^messageTracker\./, /^-Dlog4j/, /^-Dlogback\./, /^-Dkafka\.logs\.dir/] },
  // Monitoring.
  { keys: [/^admin\./, /^metricsProvider\./, /^jmx\./, /^-Dcom\.sun\.management\./, /^-Djava\.rmi\..+$/] },
  // The JVM and its host.
  {
    keys: [
      "-Xmx",
      "jaasLoginRenew",
      "-Djava.io.tmpdir",
      "-Djava.library.path",
      "-Djava.security.egd",
      /^-Djava\.net\.prefer\w+$/,
      /^-Djava\.awt\./,
      /^-Dfile\.encoding/,
      /^-Duser\.\w+$/,
    ],
  },
];

const RULES: readonly SettingRule[] = [
  ...EXCEPTIONS,
  ...assignKind("behaviour", BEHAVIOUR),
  ...assignKind("access", ACCESS),
  ...assignKind("site", SITE),
  ...assignKind("own", OWN),
];

function assignKind(kind: SettingKind, groups: readonly SettingGroup[]): SettingRule[] {
  return groups.map((group) => ({ ...group, kind }));
}
