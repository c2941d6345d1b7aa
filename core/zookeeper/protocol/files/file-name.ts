/**
 * Defines and parses the names of a `version-2` directory and of the files in it.
 *
 * The grammar is strict on purpose. ZooKeeper itself splits at dots and takes `snapshot.100000005.bak` for a snapshot
 * (`persistence.Util.getZxidFromName`). So if a name does not exactly match what a server writes, we must neither read
 * the file nor copy it to a directory from which a server will start.
 */
export type Compression = "none" | "gz" | "snappy";

export interface FileName {
  readonly name: string;
  readonly kind: "snapshot" | "log";
  /** For a log: its first transaction. For a snapshot: the last transaction that it is certain to contain. */
  readonly zxid: bigint;
  readonly compression: Compression;
}

/** The subdirectory of `dataDir` and `dataLogDir` that holds the files (`FileTxnSnapLog.version`). */
export const VERSION_DIR = "version-2";
/** A backup of `version-2` is named with this prefix, the id of the run, and `.N` if the run made several. */
export const BACKUP_PREFIX = `${VERSION_DIR}.aside-`;
/**
 * Extended regular expression for the names of these backups. It does not match an operator's own copies, such as
 * `version-2.bak` or `version-2.aside-RUN.tar.gz`.
 */
export const BACKUP_NAME_REGEX = `${VERSION_DIR}[.]aside-[[:alnum:]-]+([.][0-9]+)?`;

/** Matches `log.100000001`, `snapshot.2a`, `snapshot.2a.gz` and `snapshot.2a.snappy`. */
const FILE_NAME_PATTERN = /^(snapshot|log)\.([0-9a-f]{1,16})(?:\.(gz|snappy))?$/;
/** The largest possible zxid, which no ensemble ever reaches. */
const LARGEST_ZXID = (1n << 63n) - 1n;
/** `log.7fffffffffffffff`: a marker file that we create to keep a server from starting. */
export const INVALID_LOG = `log.${LARGEST_ZXID.toString(16)}`;
/** `log.7ffffffffffffffe`: a directory with the same effect as {@link INVALID_LOG}. It survives jobs that delete log files. */
export const INVALID_LOG_DIR = `log.${(LARGEST_ZXID - 1n).toString(16)}`;
/** The shell pattern `log.7ffffffffffffff[ef]`, which matches {@link INVALID_LOG} and {@link INVALID_LOG_DIR}. */
export const INVALID_LOG_PATTERN = `${INVALID_LOG.slice(0, -1)}[${INVALID_LOG_DIR.at(-1)}${INVALID_LOG.at(-1)}]`;

/** @returns undefined for every name that no server writes: temporary files, backups, currentEpoch, … */
export function parseFileName(name: string): FileName | undefined {
  const match = FILE_NAME_PATTERN.exec(name);
  if (!match) return undefined;
  const kind = match[1] as FileName["kind"];
  const zxid = BigInt(`0x${match[2]}`);
  const compression = (match[3] ?? "none") as Compression;
  const isMarker = zxid >= LARGEST_ZXID - 1n;
  if (isMarker) return undefined;
  if (kind === "log" && compression !== "none") return undefined;
  return { name, kind, zxid, compression };
}

/** The zxid in the name of a snapshot or log. Any other name gives -1, which sorts before every zxid. */
export function parseFileZxid(name: string): bigint {
  return parseFileName(name)?.zxid ?? -1n;
}

/** Formats a zxid as ZooKeeper prints it, such as `0x100000001`. */
export function formatZxid(zxid: bigint): string {
  return `0x${BigInt.asUintN(64, zxid).toString(16)}`;
}
