/** The options and results of the methods with which a `Host` reads and writes files. */

/**
 * Without `mode`, a replaced file keeps its mode, owner, ACL, SELinux label and other extended attributes, or else the write
 * fails. With `mode`, it gets that mode and `owner`, and keeps as much of the rest as the host allows.
 */
export interface FileOptions {
  /** Octal string, for example "0640". @default "0644" for a new file */
  readonly mode?: string;
  /** `user` or `user:group`. @default the login user, or root if the host has `sudo` */
  readonly owner?: string;
}

export interface StreamOptions extends FileOptions {
  /**
   * Returns the content's SHA-256 in hex once the content has ended, so that one computation serves several hosts.
   * @default it is computed for this host
   */
  readonly getSha256?: () => string;
}

export interface ReadOptions {
  /** @default 0 */
  readonly start?: number;
  /**
   * Leaves out the zeros at the end of the file. Fewer than 64 of them may remain. A preallocated log ends with up to
   * 64 MiB of zeros. The host itself checks that they are zeros, so no data is lost.
   * @default false
   */
  readonly withoutPadding?: boolean;
  /** Sends at most this many bytes from the end, not counting padding that is left out. @default all */
  readonly lastBytes?: number;
}

/** A part of a file, in bytes. */
export interface ByteRange {
  readonly start: number;
  readonly length: number;
}

/** The size and checksum of a written file. */
export interface WrittenFile {
  readonly bytes: number;
  /** SHA-256 of the bytes in hex, computed by the host from its disk. */
  readonly sha256: string;
}
