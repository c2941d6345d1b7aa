/** Compares the settings of the old ensemble with those that the new one gets. Pure. */
import { defineProblem, type Problem } from "../../engine/errors";
import type { EnsembleArgs } from "../../zookeeper/config/args";
import { settingsOf } from "../../zookeeper/config/config-files";
import { withTlsProtocol } from "../../zookeeper/security/credentials";
import type { EnsembleSettings, Kind, Settings } from "../../zookeeper/config/settings";
import {
  inheritedOf,
  isFlag,
  isInherited,
  isProvider,
  kindOf,
  LIMITS,
  namesPlace,
  TICKS,
  WORDS,
  wordsIn,
} from "../../zookeeper/config/settings";
import { isSameValue } from "../../zookeeper/config/setting-values";

export interface Comparison {
  /** Without these settings, clients would be locked out or let in. Nobody has said that they may be left out. */
  readonly problems: readonly Problem[];
  /** Where clients lose something by what the user has set. */
  readonly warnings: readonly string[];
  /** `skipACL=yes`: what the target has from the source. */
  readonly inherited: readonly string[];
  /** Keys that we do not know, and that the target does not have. */
  readonly unknown: readonly string[];
}

export function compareSettings(source: EnsembleSettings, target: EnsembleArgs): Comparison {
  const has = withTlsProtocol(settingsOf(target), target.version);
  const servers = [...source.servers.values()];
  const all = servers.flatMap((settings) =>
    [...settings].map(([key, value]) => ({ key, value, kind: kindOf(key, value, source.version) })),
  );
  const lacking = all.filter((one) => one.kind !== "own" && !isMet(one, has));
  const isChosen = ({ key }: Setting) =>
    target.notInherited.includes(key) || (has.has(key) && !isProvider(key) && key !== "clientPort");
  const isVital = (one: Setting) => (one.kind === "access" || one.kind === "site") && !isChosen(one);
  const isNoticed = ({ key, kind }: Setting) =>
    kind !== "unknown" && !(key in LIMITS) && !TICKS.includes(key);
  const vital = lacking
    .filter(isVital)
    .filter((one, at, list) => list.findIndex(({ key }) => key === one.key) === at);
  return {
    problems: vital.map((one) => notOnTarget([...source.servers.keys()].join(", "), one)),
    warnings: distinct([
      ...servers.flatMap((settings) => formatLowered(settings, has)),
      ...lacking.filter((one) => isNoticed(one) && !isVital(one)).map((one) => formatDiffering(one, has)),
    ]),
    inherited: Object.entries(inheritedOf(source).inherited)
      .filter(
        ([key, value]) =>
          isMet({ key, value, kind: kindOf(key, value) }, has) &&
          !(namesPlace(key) && has.get(key) !== value),
      )
      .map(([key, value]) => `${key}=${value}`),
    unknown: distinct(lacking.filter(({ kind }) => kind === "unknown").map(({ key }) => printable(key))),
  };
}

interface Setting {
  readonly key: string;
  readonly value: string;
  readonly kind: Kind;
}

function isMet({ key, value, kind }: Setting, target: Settings): boolean {
  if (isProvider(key)) return [...target].some(([other, name]) => isProvider(other) && name === value);
  if (key === WORDS) return missingWords(value, target).length === 0;
  // A secret, a path or a port is another one on the new hosts.
  if (!isInherited(kind) || namesPlace(key)) return target.has(key);
  return isSameValue(key, target.get(key), value);
}

function missingWords(list: string, target: Settings): string[] {
  const allowed = wordsIn(target.get(WORDS));
  return allowed.includes("*") ? [] : wordsIn(list).filter((word) => !allowed.includes(word));
}

function formatLowered(source: Settings, target: Settings): string[] {
  return Object.entries(LIMITS).flatMap(([key, limitIn]) => {
    const [had, gets] = [limitIn(source), limitIn(target)];
    if (had <= gets) return [];
    const [before, after] = [had, gets].map((limit) => (limit === Infinity ? "0" : String(Math.abs(limit))));
    return `${key} is ${before} on the old servers, and ${after} on the new ones. To keep it, ${addToTarget(key, before)}`;
  });
}

function formatDiffering({ key, value, kind }: Setting, target: Settings): string {
  if (key === WORDS)
    return `the new servers do not answer ${missingWords(value, target).join(", ")} (${WORDS})`;
  if (!isInherited(kind)) return `the old servers have ${printable(key)}, and the new ones do not`;
  return `${key} is ${value} on the old servers, and ${target.get(key) ?? "not set"} on the new ones`;
}

function addToTarget(key: string, value = "…"): string {
  return `add to target: ${isFlag(key) ? `jvm: { flags: ["${key}=${value}"] }` : `zooCfg: { ${key}: "${value}" }`}`;
}

const notOnTarget = defineProblem("setting-not-on-target", (where: string, { key, value, kind }: Setting) => {
  const name = printable(key);
  const isClass = kind === "site" && /^(authProvider|serverCnxn)|class$/.test(key);
  const how = isClass ? "Put its jar on the class path of each new host, and" : "To keep it,";
  const add = /superDigest$/.test(key)
    ? `It is a secret, so run: pulumi config set --secret --path 'target.secretSettings["${name}"]'`
    : `${how} ${addToTarget(name, isInherited(kind) ? value : undefined)}`;
  return {
    where,
    found: `${isInherited(kind) ? `${name}=${value}` : name}, which the new servers would not have`,
    expected:
      "the same on the target: clients would lose rights, or the target would be more open than the source",
    fix: `${add}. To go without it, set target.notInherited: [${name}].`,
  };
});

function printable(key: string): string {
  return key.replace(/[^\w.-]/g, "?").slice(0, 80);
}

function distinct(texts: readonly string[]): string[] {
  return [...new Set(texts)].sort();
}
