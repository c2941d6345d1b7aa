/**
 * Reads subtrees into a dump (dump-format.ts), to back up old content before it is removed.
 *
 * The walk waits for the reader of the bytes, so a slow disk does not fill the memory.
 */
import { createHash } from "node:crypto";
import { createGzip } from "node:zlib";
import { hasMaskedDigest } from "./acl";
import { DUMP_FORMAT, DUMP_VERSION, formatDumpLine } from "./dump-format";
import { Frontier, type ChildGroup, type Directory, type TreeVisitor } from "./frontier";
import { joinChildPath, type Namespace } from "./namespace";
import {
  addRootsToFrontier,
  filterVisitedChildren,
  READER_SESSIONS,
  validateRootPaths,
  WALK_OPTIONS,
  type TreeOptions,
} from "./options";
import { ProgressMeter } from "./progress";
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

class DumpWriter implements TreeVisitor<DumpDirectory> {
  private readonly frontier = new Frontier<DumpDirectory>(WALK_OPTIONS);
  private readonly meter: ProgressMeter;
  private draining: Promise<void> | undefined;
  private readonly sum = createHash("sha256");

  constructor(
    private readonly reader: TreeReader,
    private readonly options: TreeOptions,
    private readonly gzip: ReturnType<typeof createGzip>,
  ) {
    this.meter = new ProgressMeter(options.progress);
  }

  async write(roots: readonly string[]): Promise<void> {
    const from = this.reader.namespace.name;
    await this.writeText(
      formatDumpLine({ format: DUMP_FORMAT, version: DUMP_VERSION, from, roots: [...roots] }),
    );
    addRootsToFrontier(this.frontier, roots, (path) => ({ path, size: 1, pending: 1 }));
    await this.frontier.walk(this);
    const { znodes, bytes } = this.meter;
    await this.writeText(formatDumpLine({ end: { znodes, bytes, sha256: this.sum.copy().digest("hex") } }));
    this.meter.finish();
  }

  async visit(groups: readonly ChildGroup<DumpDirectory>[]): Promise<void> {
    const items = groups.flatMap(({ directory, names }) =>
      names.map((name) => ({ directory, path: joinChildPath(directory.path, name) })),
    );
    const described = await this.reader.readMetadata(items.map(({ path }) => path));
    const entries = items.flatMap(({ directory, path }, index) => {
      const found = described[index];
      if (found && found.stat.ephemeralOwner === 0n) return { directory, path, found };
      return { directory, path };
    });
    for (const batch of splitIntoBatches(
      entries,
      BATCH_LIMITS,
      (entry) => 128 + ("found" in entry ? (entry.found?.stat.dataLength ?? 0) : 0),
    ))
      await this.dumpBatch(batch);
  }

  async list(directories: readonly DumpDirectory[]): Promise<void> {
    const listed = await this.reader.listChildren(directories.map(({ path }) => path));
    let text = "";
    for (const [index, directory] of directories.entries()) {
      const found = listed[index];
      const names = filterVisitedChildren(
        this.reader.namespace,
        { parent: directory.path, names: found?.children ?? [] },
        this.options.excluded,
      );
      directory.counter = { wanted: found ? countChildrenEverCreated(found.stat) : 0, dumped: 0 };
      directory.pending = names.length;
      if (names.length === 0) text += this.formatDoneLine(directory);
      this.frontier.addChildren(directory, names);
    }
    await this.writeText(text);
  }

  private async dumpBatch(
    items: readonly {
      readonly directory: DumpDirectory;
      readonly path: string;
      readonly found?: ZnodeMetadata;
    }[],
  ): Promise<void> {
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
        this.meter.znodes++;
        this.meter.bytes += found.stat.dataLength;
        const size = found.stat.numChildren;
        if (children) parents.push({ path, size, pending: 0 });
      }
      if (--directory.pending === 0) closing += this.formatDoneLine(directory);
    }
    this.meter.tick();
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
