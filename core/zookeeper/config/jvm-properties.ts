/**
 * Reads the settings that a server gets from the `-D` flags of its JVM.
 *
 * ZooKeeper turns most keys of zoo.cfg into the system property `zookeeper.KEY`. The flag `-Dzookeeper.skipACL=yes` therefore
 * means the same as the line `skipACL=yes`, and this file gives both the key `skipACL`.
 */

/** A server's settings, in two groups. */
interface SplitSettings {
  /** The settings that have a zoo.cfg key, by that key. */
  readonly entries: ReadonlyMap<string, string>;
  /** The JVM's other system properties, such as `jute.maxbuffer`. */
  readonly properties: ReadonlyMap<string, string>;
}

/** ZooKeeper reads these keys only from zoo.cfg, so a flag `-Dzookeeper.KEY` has no effect for them. */
const ONLY_IN_ZOO_CFG = [
  /^(data(Log)?Dir|(secure)?[cC]lientPort(Address)?|server\.\d+|peerType|dynamicConfigFile)$/,
  /^(tickTime|maxClientCnxns|m(in|ax)SessionTimeout|(init|sync)Limit|localSessionsEnabled)$/,
  /^(metricsProvider\..+|quorumListenOnAllIPs|observerMasterPort)$/,
  /^(sslQuorum|portUnification|quorum\.auth\.(\w+Sasl|\w+\.saslLoginContext|kerberos\.servicePrincipal))$/,
];

const SPACE_BEFORE_FLAG = /\s+(?=-)/;
/** Captures the name and the value of `-Dname=value`, or the name of `-Dname`. */
const PROPERTY_FLAG = /^-D([^=]+)(?:=(.*))?$/s;

/** Parses the `-D` flags of a JVM. One item may hold several flags. If a flag is repeated, the last value applies. */
export function parseJvmProperties(flags: readonly string[]): SplitSettings {
  const entries = new Map<string, string>();
  const properties = new Map<string, string>();
  for (const flag of flags.flatMap((item) => item.split(SPACE_BEFORE_FLAG))) {
    const [, name, value = ""] = PROPERTY_FLAG.exec(flag.trim()) ?? [];
    if (name === undefined) continue;
    const zooCfgKey = /^zookeeper\.(.+)/.exec(name)?.[1];
    if (zooCfgKey === undefined) properties.set(name, value);
    else if (!ONLY_IN_ZOO_CFG.some((keys) => keys.test(zooCfgKey))) entries.set(zooCfgKey, value);
  }
  return { entries, properties };
}

/** Merges both groups into one map, in which a system property is keyed by its flag, such as `-Djute.maxbuffer`. */
export function mergeSettings({ entries, properties }: SplitSettings): Map<string, string> {
  const settings = new Map(entries);
  for (const [name, value] of properties) settings.set(`-D${name}`, value);
  return settings;
}
