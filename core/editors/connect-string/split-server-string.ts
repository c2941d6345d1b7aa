/**
 * Recognizes the notation in which a program writes its ZooKeeper servers as one string, and locates the parts of that string.
 * Every notation has the shape `[scheme][user:password@]servers[/path][?parameters]`:
 *
 * | notation     | examples                                  | used by                                                      |
 * | ------------ | ----------------------------------------- | ------------------------------------------------------------ |
 * | `plain`      | `a:2181,b:2181/chroot`                    | ZooKeeper's own client                                       |
 * | `zk`         | `zk:a:2181,b:2181/chroot`                 | Pulsar (`MetadataStoreFactoryImpl`)                          |
 * |              | `zk://a:2181,b:2181/mesos`                | Mesos, and sometimes BookKeeper                              |
 * | `bookkeeper` | `zk+hierarchical://a:2181;b:2181/ledgers` | BookKeeper (`ZKMetadataDriverBase`)                          |
 * |              | `metadata-store:zk:a:2181;b:2181`         | BookKeeper, if it reaches ZooKeeper through Pulsar's driver  |
 * | `dubbo`      | `zookeeper://a:2181?backup=b:2181,c:2181` | Dubbo (`URL.getBackupAddress`)                               |
 *
 * The string may be a value as it stands in a properties file, where a colon can be escaped as `\:`. That is why the patterns have
 * `\\?:` for a colon.
 */
import type { TextRange } from "../xml/tree";
import { findBackupParameter, type BackupParameter } from "./dubbo-backup";

export type Notation = "plain" | "zk" | "bookkeeper" | "dubbo";

/** The parts of a string. All ranges are offsets in it. */
export interface ServerString {
  readonly notation: Notation;
  /** Such as `zk:` or `zookeeper://`. Empty if the string has none. */
  readonly scheme: string;
  readonly servers: TextRange;
  /** Only Dubbo has further servers in this parameter. */
  readonly backup?: BackupParameter;
}

/** Locates the parts of a string, without validating them. The servers end at the first `/` or `?`. */
export function splitServerString(text: string): ServerString {
  const scheme = readScheme(text);
  const login = scheme === "" ? "" : readPrefix(LOGIN, text.slice(scheme.length));
  const start = scheme.length + login.length;
  const [serverList = ""] = text.slice(start).split(/[/?]/);
  const servers = { start, end: start + serverList.length };

  const notation = identifyNotation(scheme, text.slice(servers.end));
  if (notation !== "dubbo") return { notation, scheme, servers };
  return { notation, scheme, servers, backup: findBackupParameter(text) };
}

/** `user:password@`. */
const LOGIN = /^[^/?@]*@/;
/** `metadata-store:`, which can only precede another scheme. */
const OUTER_SCHEME = /^metadata-store\\?:/;
/** `zookeeper://`, `zk://` or `zk+hierarchical://`. */
const URL_SCHEME = /^(?:zookeeper|zk(?:\+\w+)?)\\?:\/\//;
/** `zk:`. */
const PULSAR_SCHEME = /^zk\\?:/;
/** A number that ends a server, as in `2181`, `2181,b:2181` or `2181/chroot`. */
const PORT = /^\d+\s*(?:[,/?]|$)/;

/** Returns the scheme with which the text begins, or an empty text if it has none. */
function readScheme(text: string): string {
  const outerScheme = readPrefix(OUTER_SCHEME, text);
  const rest = text.slice(outerScheme.length);
  const scheme = readPrefix(URL_SCHEME, rest) || readPulsarScheme(rest);
  return scheme === "" ? "" : outerScheme + scheme;
}

/** `zk:` is a scheme only if a server follows. In `zk:2181`, for example, `zk` is the name of a host. */
function readPulsarScheme(text: string): string {
  const scheme = readPrefix(PULSAR_SCHEME, text);
  const rest = text.slice(scheme.length);
  return PORT.test(rest) || rest.startsWith("/") ? "" : scheme;
}

function readPrefix(pattern: RegExp, text: string): string {
  return pattern.exec(text)?.[0] ?? "";
}

/** Tells which notation a connect string uses, from the text before (`scheme`) and after (`suffix`) its list of servers. */
function identifyNotation(scheme: string, suffix: string): Notation {
  if (scheme.startsWith("zookeeper")) return "dubbo";
  if (scheme.startsWith("metadata-store") || scheme.startsWith("zk+")) return "bookkeeper";
  if (scheme !== "") return "zk";
  // Dubbo can also have its scheme in a separate setting. Its address is then recognized by its parameters.
  return suffix.startsWith("?") ? "dubbo" : "plain";
}
