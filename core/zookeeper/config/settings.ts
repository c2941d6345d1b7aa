/**
 * Decides which settings a new ensemble inherits from the old ensemble: those that clients depend on, that work on the new
 * hosts as they are, and on which all old servers agree.
 *
 * A setting is named by its zoo.cfg key. A JVM property that is not a zoo.cfg key is named by its flag, such as
 * `-Djute.maxbuffer`.
 */
import { lt } from "semver";
import { NO_PORT } from "./client-ports";
import { selectInheritedBindings } from "./inherited-bindings";
import { EXPORTER_MNTR_KEY, hasPrometheusMntr } from "./metrics-provider";
import { isAddressKey } from "./open-ports";
import { findSettingRule, type SettingKind } from "./setting-kinds";
import { isSameValue, type EnsembleSettings, type Settings } from "./setting-values";

export type { EnsembleSettings, SettingKind, Settings };

export const WHITELIST_KEY = "4lw.commands.whitelist";
export const JAAS = "-Djava.security.auth.login.config";
export const KRB5_CONF = "-Djava.security.krb5.conf";
/** The key under which the JVM's heap limit is kept among the settings. */
export const MAX_HEAP = "-Xmx";
/** The zoo.cfg keys that have their own argument. */
export const TICK_SETTINGS: readonly string[] = ["tickTime", "initLimit", "syncLimit"];

interface InheritedSettings {
  /** The settings that the new servers get. */
  readonly inherited: Record<string, string>;
  /** The keys that would be inherited, but on which the old servers disagree. */
  readonly differing: string[];
}

export function selectInheritedSettings(source: EnsembleSettings): InheritedSettings {
  const servers = [...source.servers.values()];
  const agreed: Record<string, string> = {};
  const differing: string[] = [];
  for (const [key, value] of listDistinctSettings(servers)) {
    if (!isInherited(classifySetting(key, value, source.version))) continue;
    const doAllServersAgree = servers.every((settings) => isSameValue(key, settings.get(key), value));
    if (doAllServersAgree) agreed[key] = value;
    else differing.push(key);
  }
  // A setting such as `clientPortAddress` names an address of the old host, so its value cannot be copied. The new servers
  // inherit only how each port is bound: to loopback, or to the server's own address.
  const bindings = selectInheritedBindings(source);
  if (servers.some((settings) => hasPrometheusMntr(settings, source.version)))
    agreed[EXPORTER_MNTR_KEY] = "true";
  return { inherited: { ...agreed, ...bindings }, differing };
}

/**
 * Lists each key that any server sets, with the value of the last server that sets it. The list is sorted by key, so that its
 * order does not depend on how the old servers' files are arranged.
 */
function listDistinctSettings(servers: readonly Settings[]): [key: string, value: string][] {
  const valuesByKey = new Map(servers.flatMap((settings) => [...settings]));
  return [...valuesByKey].sort(([a], [b]) => a.localeCompare(b, "en"));
}

/** Whether a new ensemble inherits the settings of this kind. */
export function isInherited(kind: SettingKind): boolean {
  return kind === "behaviour" || kind === "access";
}

/**
 * Classifies a setting. The key normally decides (`setting-kinds.ts`), but some values change the kind:
 * - A value that the new servers do not need gives `own`, the kind of the settings that are left behind without a warning.
 * - A value that cannot be copied gives `site`, the kind of the settings that the operator must provide.
 *
 * @param version the version of the server that has the setting, if known
 */
export function classifySetting(key: string, value: string, version?: string): SettingKind {
  // The number of the client port is not inherited, but the absence of a plaintext port is.
  if (key === "clientPort" && value === NO_PORT) return "access";
  if (isAddressKey(key)) return "address";
  if (isLeftToDefault(key, value)) return "own";

  const rule = findSettingRule(key);
  if (!rule) return "unknown";
  const isServerTooOld = rule.since !== undefined && version !== undefined && lt(version, `${rule.since}-0`);
  if (isServerTooOld) return "ignored";
  if (isInherited(rule.kind) && !canBeCopied(key, value)) return "site";
  return rule.kind;
}

/** The boolean settings that are off by default. */
const OFF_BY_DEFAULT =
  /^(quorum\.auth\.\w+Sasl|sslQuorum|(client\.)?portUnification|audit\.enable|enableEagerACLCheck)$/;

/** Whether the new servers' default does the same as this value, so that there is nothing to inherit. */
function isLeftToDefault(key: string, value: string): boolean {
  // ZooKeeper has renamed its own audit logger, so each release must use its default.
  if (key === "audit.impl.class") return isZooKeeperClass(value);
  return isOffByDefault(key) && isSameValue(key, value, "false");
}

export function isOffByDefault(key: string): boolean {
  return OFF_BY_DEFAULT.test(key);
}

/** Whether the value works on the new servers as it is, and is safe to write to their configuration. */
function canBeCopied(key: string, value: string): boolean {
  const isAbsolutePathOrNumber = /^(\/|\d+$)/.test(value);
  if (isPathOrPortSetting(key) && !isAbsolutePathOrNumber) return false;
  const namesClass = isAuthProviderKey(key) || key === "serverCnxnFactory";
  if (namesClass && !isZooKeeperClass(value)) return false;
  const isPositiveInteger = /^[1-9]\d{0,8}$/.test(value);
  if (TICK_SETTINGS.includes(key) && !isPositiveInteger) return false;
  return needsNoEscaping(key, value);
}

function isZooKeeperClass(className: string): boolean {
  return className.startsWith("org.apache.zookeeper.");
}

const PLAIN_KEY = /^[\w.-]+$/;
const PLAIN_FLAG_VALUE = /^[\w.,/:-]{1,200}$/;
/** Printable ASCII without the backslash. */
const PLAIN_ZOO_CFG_VALUE = /^[\x20-\x5b\x5d-\x7e]{1,2000}$/;

function needsNoEscaping(key: string, value: string): boolean {
  const plainValue = isJvmFlag(key) ? PLAIN_FLAG_VALUE : PLAIN_ZOO_CFG_VALUE;
  return PLAIN_KEY.test(key) && plainValue.test(value);
}

/** Whether the setting names a file or a port, whose value may differ on the new servers. */
export function isPathOrPortSetting(key: string): boolean {
  return (
    key === JAAS || key === KRB5_CONF || /^(secureClientPort|ssl\..*\.(location|passwordPath))$/.test(key)
  );
}

export function isSecretKey(key: string): boolean {
  return /passw|secret|passphrase|superDigest/i.test(key);
}

export function isJvmFlag(key: string): boolean {
  return key.startsWith("-D");
}

export function isAuthProviderKey(key: string): boolean {
  return key.startsWith("authProvider.");
}
