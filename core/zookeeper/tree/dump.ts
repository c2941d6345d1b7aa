/**
 * Reads subtrees into a dump (dump-format.ts), to back up old content before it is removed.
 *
 * The walk waits for the reader of the bytes, so a slow disk does not fill the memory.
 */
import { createHash } from "node:crypto";
import { createGzip } from "node:zlib";
import { hasMaskedDigest } from "./acl";
import { DUMP_FORMAT, DUMP_VERSION, formatDumpLine } from "./dump-format";
import { Frontier, type Child, type Directory, type TreeVisitor } from "./frontier";
import type { Namespace } from "./namespace";
import {
  addRootsToFrontier,
  READER_SESSIONS,
  validateRootPaths,
  WALK_OPTIONS,
  type TreeOptions,
} from "./options";
import { countChildrenEverCreated, TreeReader, type ZnodeMetadata } from "./read";
import { BATCH_LIMITS, splitIntoBatches } from "./write";
import { maskedAclError } from "./znode-errors";

/**
 * Returns the bytes of the dump while the tree is read. Fails if the walk fails. Roots that do not exist are left out.
 * Ephemerals and excluded znodes are left out too, but they count in the counters of their parents.
 */
export async function* dumpTree(
  namespace: Namespace,
  roots: readonly string[],
  options: TreeOptions = {},
): AsyncGenerator<Buffer> {
  validateRootPaths(namespace, roots);
  const reader = await TreeReader.open(namespace, options.readers ?? READER_SESSIONS);
  const gzip = createGzip();
  const dump = new DumpWriter(reader, options, gzip);
  try {
    const walked = dump.write(roots).then(
      () => gzip.end(),
      (error: Error) => gzip.destroy(error),
    );
    for await (const chunk of gzip) yield chunk as Buffer;
    await walked;
  } finally {
    gzip.destroy();
    await reader.close();
  }
}

interface DumpDirectory extends Directory {
  pending: number;
  /** Children ever created, and children dumped. Undefined above the roots. */
  counter?: { readonly wanted: number; dumped: number };
}

/** `found` is absent for a znode that is ephemeral, or has been deleted. */
type DumpEntry = Child<DumpDirectory> & { readonly found?: ZnodeMetadata };

class DumpWriter implements TreeVisitor<DumpDirectory> {
  private readonly frontier = new Frontier<DumpDirectory>(WALK_OPTIONS);
  private readonly dumped = { znodes: 0, bytes: 0 };
  private draining: Promise<void> | undefined;
  private readonly sum = createHash("sha256");

  constructor(
    private readonly reader: TreeReader,
    private readonly options: TreeOptions,
    private readonly gzip: ReturnType<typeof createGzip>,
  ) {}

  async write(roots: readonly string[]): Promise<void> {
    const from = this.reader.namespace.name;
    await this.writeText(
      formatDumpLine({ format: DUMP_FORMAT, version: DUMP_VERSION, from, roots: [...roots] }),
    );
    addRootsToFrontier(this.frontier, roots, (path) => ({ path, size: 1, pending: 1 }));
    await this.frontier.walk(this);
    await this.writeText(formatDumpLine({ end: { ...this.dumped, sha256: this.sum.copy().digest("hex") } }));
  }

  async visit(children: readonly Child<DumpDirectory>[]): Promise<void> {
    const described = await this.reader.readMetadata(children.map(({ path }) => path));
    const entries = children.map((child, index) => {
      const found = described[index];
      return { ...child, found: found?.stat.ephemeralOwner === 0n ? found : undefined };
    });
    const estimateBytes = ({ found }: DumpEntry) => 128 + (found?.stat.dataLength ?? 0);
    for (const batch of splitIntoBatches(entries, BATCH_LIMITS, estimateBytes)) await this.dumpBatch(batch);
  }

  async list(directories: readonly DumpDirectory[]): Promise<void> {
    const listed = await this.reader.listChildren(directories.map(({ path }) => path));
    let text = "";
    for (const [index, directory] of directories.entries()) {
      const found = listed[index];
      const names = this.reader.selectVisited(directory.path, found?.children ?? [], this.options);
      directory.counter = { wanted: found ? countChildrenEverCreated(found.stat) : 0, dumped: 0 };
      directory.pending = names.length;
      if (names.length === 0) text += this.formatDoneLine(directory);
      this.frontier.addChildren(directory, names);
    }
    await this.writeText(text);
  }

  private async dumpBatch(items: readonly DumpEntry[]): Promise<void> {
    const present = items.filter(({ found }) => found);
    const data = await this.reader.readData(present.map(({ path }) => path));
    const contents = new Map(present.map(({ path }, index) => [path, data[index]]));
    const parents: DumpDirectory[] = [];
    let text = "";
    let closing = "";
    for (const { directory, path, found } of items) {
      const content = contents.get(path);
      if (found && content !== undefined) {
        if (hasMaskedDigest(found.acl)) throw maskedAclError(this.reader.namespace, path);
        const children = countChildrenEverCreated(found.stat) > 0 || undefined;
        const acl = found.acl.map(({ perms, scheme, id }): [number, string, string] => [perms, scheme, id]);
        text += formatDumpLine({ path, data: content?.toString("base64") ?? null, acl, children });
        if (directory.counter) directory.counter.dumped++;
        this.dumped.znodes++;
        this.dumped.bytes += found.stat.dataLength;
        const size = found.stat.numChildren;
        if (children) parents.push({ path, size, pending: 0 });
      }
      if (--directory.pending === 0) closing += this.formatDoneLine(directory);
    }
    await this.writeText(text + closing);
    for (const parent of parents) this.frontier.addDirectory(parent);
  }

  private formatDoneLine({ path, counter }: DumpDirectory): string {
    if (!counter) return "";
    return formatDumpLine({ done: path, pairs: Math.max(0, counter.wanted - counter.dumped) });
  }

  private async writeText(text: string): Promise<void> {
    if (text === "") return;
    this.sum.update(text);
    if (this.gzip.destroyed) throw new Error("nobody takes the dump any more");
    if (!this.gzip.write(text)) await this.waitForDrain();
  }

  /** Waits until the gzip stream drains or is closed by its consumer. All workers share one promise. */
  private waitForDrain(): Promise<void> {
    this.draining ??= new Promise((resolve) => {
      const stopWaiting = () => {
        this.gzip.off("drain", stopWaiting).off("close", stopWaiting);
        this.draining = undefined;
        resolve();
      };
      this.gzip.once("drain", stopWaiting).once("close", stopWaiting);
    });
    return this.draining;
  }
}
