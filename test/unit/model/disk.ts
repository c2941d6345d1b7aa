/** The file system of a fake host. Entries are immutable, so a copy of a disk is cheap. */

export interface Entry {
  /** Set for a regular file. A directory has no property. */
  readonly content?: Buffer;
  /** Replaces `content` in a file that grows by `append`, because joining strings copies nothing. */
  readonly text?: string;
  readonly linkTo?: string;
  /** Whether a client was told that a write in this log had succeeded. Such a file may be moved, but never deleted. */
  readonly hasAcknowledged?: boolean;
}

export class Disk {
  /** Paths of the files with acknowledged writes that were deleted or overwritten. */
  readonly destroyed: string[] = [];

  constructor(private readonly entries = new Map<string, Entry>()) {}

  copy(): Disk {
    const copy = new Disk(new Map(this.entries));
    copy.destroyed.push(...this.destroyed);
    return copy;
  }

  /** Returns the entry at `path` without following symlinks. */
  stat(path: string): Entry | undefined {
    return this.entries.get(path);
  }

  /** Whether `path` exists. Like `test -e`, returns false for a dangling symlink. */
  exists(path: string): boolean {
    const entry = this.entries.get(path);
    return entry?.linkTo === undefined ? entry !== undefined : this.exists(entry.linkTo);
  }

  read(path: string): Buffer | undefined {
    const entry = this.entries.get(path);
    if (entry?.text !== undefined) return Buffer.from(entry.text);
    return entry?.linkTo === undefined ? entry?.content : this.read(entry.linkTo);
  }

  /** The names in a directory. */
  list(directory: string): string[] {
    const prefix = `${directory}/`;
    const names: string[] = [];
    for (const path of this.entries.keys())
      if (path.startsWith(prefix) && !path.includes("/", prefix.length))
        names.push(path.slice(prefix.length));
    return names;
  }

  /** Lists the paths that match, the most recently written first. */
  listByAge(pattern: RegExp): string[] {
    return [...this.entries.keys()].filter((path) => pattern.test(path)).reverse();
  }

  /** Replaces a file, and creates the directories above it. */
  write(path: string, content: Buffer | string): void {
    this.putEntry(path, { content: typeof content === "string" ? Buffer.from(content) : content });
  }

  append(path: string, text: string): void {
    this.putEntry(path, { text: (this.entries.get(path)?.text ?? "") + text });
  }

  /**
   * Replaces the content of a log that the server has appended to. Unlike `write`, this does not count as destroying
   * acknowledged writes.
   */
  updateOpenLog(path: string, entry: Entry): void {
    const hasAcknowledged = entry.hasAcknowledged === true || this.entries.get(path)?.hasAcknowledged;
    this.entries.set(path, { ...entry, hasAcknowledged });
  }

  createSymlink(path: string, linkTo: string): void {
    this.putEntry(path, { linkTo });
  }

  makeDirectory(path: string): void {
    if (path !== "" && !this.entries.has(path)) this.putEntry(path, {});
  }

  /** Renames a file or a directory tree, like `mv -T`. */
  move(from: string, to: string): void {
    for (const [path, entry] of this.listSubtree(from)) {
      this.entries.delete(path);
      this.putEntry(to + path.slice(from.length), entry);
    }
  }

  /** Removes a file or a directory tree, like `rm -rf`, and records any removed file that held acknowledged writes. */
  remove(root: string): void {
    for (const [path, entry] of this.listSubtree(root)) {
      if (entry.hasAcknowledged) this.destroyed.push(path);
      this.entries.delete(path);
    }
  }

  private putEntry(path: string, entry: Entry): void {
    this.makeDirectory(path.slice(0, path.lastIndexOf("/")));
    if (this.entries.get(path)?.hasAcknowledged) this.destroyed.push(path);
    this.entries.delete(path);
    this.entries.set(path, entry);
  }

  private listSubtree(root: string): [string, Entry][] {
    const prefix = `${root}/`;
    return [...this.entries.keys()]
      .filter((path) => path === root || path.startsWith(prefix))
      .map((path) => [path, this.entries.get(path)!]);
  }
}
