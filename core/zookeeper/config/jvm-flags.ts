/**
 * Reads the heap and the logging out of `jvm.flags`, so that flags copied from an existing java.env work as they are
 * written. Pure.
 */
import { posix } from "node:path";
import { containsPath } from "./own-directories";

interface JvmArgs {
  readonly logDir: string;
  readonly jvm: { readonly flags: readonly string[] };
}

const HEAP_FLAG = /^-Xm[sx]\d+[kmgKMG]$/;

/** Java 8's flags for a rotated GC log. Java 9 and later reject most of them (JEP 158, JEP 271). */
const JAVA_8_GC_LOG_FLAG =
  /^(-Xloggc:.+|-XX:([+-](PrintGC(Details|DateStamps|TimeStamps)|UseGCLogFileRotation)|NumberOfGCLogFiles=\d+|GCLogFileSize=\d+[kmgKMG]?))$/;

/** Returns the heap sizes that `-Xms` and `-Xmx` set. They take precedence over `initialHeap` and `maxHeap`. */
export function readHeapFlags(flags: readonly string[]): { initialHeap?: string; maxHeap?: string } {
  const words = splitFlags(flags).filter((word) => HEAP_FLAG.test(word));
  return Object.fromEntries(
    words.map((word) => [word.startsWith("-Xms") ? "initialHeap" : "maxHeap", word.slice("-Xms".length)]),
  );
}

/** Lists the user's JVM flags that are passed on as they are. The others are merged with our own heap and GC log flags. */
export function listUnmergedFlags(flags: readonly string[]): string[] {
  return splitFlags(flags).filter((word) => !HEAP_FLAG.test(word) && !JAVA_8_GC_LOG_FLAG.test(word));
}

/**
 * Returns the GC log's flags for this Java version. If the user's flags name a GC log, the default one is left out.
 * Java 8's flags are translated for later versions.
 */
export function buildGcLogFlags({ logDir, jvm }: JvmArgs, javaMajor: number): string[] {
  const words = splitFlags(jvm.flags);
  const given = words.filter((word) => JAVA_8_GC_LOG_FLAG.test(word));
  const findValue = (prefix: string) =>
    given.findLast((word) => word.startsWith(prefix))?.slice(prefix.length);
  const givenPath = findValue("-Xloggc:");
  const path = givenPath ?? `${logDir}/gc.log`;
  const count = findValue("-XX:NumberOfGCLogFiles=") ?? "5";
  const size = findValue("-XX:GCLogFileSize=") ?? "20M";
  if (javaMajor >= 9) {
    const hasOwnLog = givenPath === undefined && words.some((word) => /^-Xlog:([^:]*,)?gc\b/.test(word));
    return hasOwnLog ? [] : [`-Xlog:gc*:file=${path}:time,uptime:filecount=${count},filesize=${size}`];
  }
  if (givenPath !== undefined) return given;
  const defaults = [
    "-XX:+PrintGCDetails",
    "-XX:+PrintGCDateStamps",
    `-Xloggc:${path}`,
    "-XX:+UseGCLogFileRotation",
    `-XX:NumberOfGCLogFiles=${count}`,
    `-XX:GCLogFileSize=${size}`,
  ];
  return [...new Set([...defaults, ...given])];
}

/**
 * Lists the files that `-Xloggc` and `-Xlog` write. A name may contain `%p` and `%t`, for the pid and the time.
 * @returns `inLogDir` relative to `logDir`, and the others as they are written
 */
export function listJvmLogFiles({ logDir, jvm }: JvmArgs): { inLogDir: string[]; elsewhere: string[] } {
  const files = splitFlags(jvm.flags)
    .flatMap((word) => /^-Xlog(?:gc:|:[^:]*:(?:file=)?)"?([^:"]+)/.exec(word)?.[1] ?? [])
    .filter((output) => !/^(\/dev\/.*|stdout|stderr|#\d+)$/.test(output));
  return {
    inLogDir: files.filter((file) => containsPath(logDir, file)).map((file) => posix.relative(logDir, file)),
    elsewhere: files.filter((file) => !containsPath(logDir, file)),
  };
}

/**
 * Splits the flags at spaces, as the shell does with the single string that zkServer.sh passes. A java.env usually ends
 * with `$JVMFLAGS`, which zkServer.sh adds by itself.
 */
function splitFlags(flags: readonly string[]): string[] {
  return flags
    .flatMap((flag) => flag.split(/\s+/))
    .filter((word) => word !== "" && !/^\$\{?(SERVER_)?JVMFLAGS\}?$/.test(word));
}
