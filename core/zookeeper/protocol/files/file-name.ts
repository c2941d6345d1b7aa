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

const FILE_NAME_PATTERN = /^(snapshot|log)\.([0-9a-f]{1,16})(?:\.(gz|snappy))?$/;
/**
 * The largest possible zxid, which no ensemble ever reaches. A file named after it ({@link NO_LOG}) is a marker that
 * keeps a server from starting.
 */
const LARGEST_ZXID = (1n << 63n) - 1n;
export const NO_LOG = `log.${LARGEST_ZXID.toString(16)}`;
/** A directory with the same effect as {@link NO_LOG}. It survives jobs that delete log files. */
export const NO_LOG_DIR = `log.${(LARGEST_ZXID - 1n).toString(16)}`;
/** Shell pattern that matches {@link NO_LOG} and {@link NO_LOG_DIR}. */
export const NO_LOG_PATTERN = `${NO_LOG.slice(0, -1)}[${NO_LOG_DIR.at(-1)}${NO_LOG.at(-1)}]`;

/** @returns undefined for every name that no server writes: temporary files, backups, currentEpoch, … */
export function parseFileName(name: string): FileName | undefined {
  const match = FILE_NAME_PATTERN.exec(name);
  if (!match) return undefined;
  const [, kind, digits, ending] = match;
  const zxid = BigInt(`0x${digits}`);
  if (zxid >= LARGEST_ZXID - 1n) return undefined;
  if (kind === "log" && ending !== undefined) return undefined;
  return {
    name,
    kind: kind === "log" ? "log" : "snapshot",
    zxid,
    compression: ending === "gz" ? "gz" : ending === "snappy" ? "snappy" : "none",
  };
}

/** The zxid in the name of a snapshot or log. Any other name gives -1, which sorts before every zxid. */
export function parseFileZxid(name: string): bigint {
  return parseFileName(name)?.zxid ?? -1n;
}

/** Formats a zxid as ZooKeeper prints it, such as `0x100000001`. */
export function formatZxid(zxid: bigint): string {
  return `0x${BigInt.asUintN(64, zxid).toString(16)}`;
}
