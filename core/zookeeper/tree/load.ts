/**
 * Loads a dump (dump-format.ts) into an ensemble that has nothing at its roots.
 *
 * The dump is read twice: first to verify its checksum, so that nothing of a damaged dump is written, then to load it.
 * All multis go over one session, several at a time. The server handles the requests of a session in order, and in the
 * dump parents come before their children.
 */
import { createHash } from "node:crypto";
import { Readable } from "node:stream";
import { createGunzip } from "node:zlib";
import { Refusal, type Problem } from "../../engine/errors";
import type { Acl, MultiOp } from "../protocol/client";
import { buildTemporaryAcl, canManageChildren } from "./acl";
import { parseDumpLine, type DumpEnd, type DumpHeader, type DumpLine, type DumpZnode } from "./dump-format";
import { toServerPath, type Identity, type Namespace } from "./namespace";
import { createEmptyParents } from "./parents";
import { countChildrenEverCreated } from "./read";
import { CounterAdvancer } from "./sequence-counters";
import { BATCH_LIMITS, withTreeWriter, type TreeWriter } from "./write";

export interface DumpContents {
  readonly from: string;
  readonly roots: readonly string[];
  readonly znodes: number;
  /** The total size of the znodes' data. */
  readonly bytes: number;
}

/** Returns the dump's bytes from the beginning, each time it is called. */
export type OpenDump = () => AsyncIterable<Buffer> | Promise<AsyncIterable<Buffer>>;

/** Reads a dump to its end. @throws Refusal if it is damaged or not a dump */
async function verifyDumpIntegrity(name: string, open: OpenDump): Promise<DumpContents> {
  const sum = createHash("sha256");
  let header: DumpHeader | undefined;
  let end: DumpEnd | undefined;
  let found = "";
  try {
    for await (const text of readDumpLines(await open())) {
      const line = parseDumpLine(text);
      if (!line || end)
        throw new Error(end ? "bytes after its end" : "a line that does not belong in a dump");
      if (!header && !("format" in line)) throw new Error("no header of this format and version");
      if ("format" in line) header = line;
      if ("end" in line) end = line.end;
      else sum.update(`${text}\n`);
    }
    if (!end) found = "no end: it was cut off";
    else if (sum.digest("hex") !== end.sha256) found = "a SHA-256 that does not match";
  } catch (error) {
    found = (error as Error).message;
  }
  if (header && end && found === "") return { ...header, znodes: end.znodes, bytes: end.bytes };
  throw new Refusal([
    {
      code: "dump-broken",
      where: name,
      message: `this is not a whole tree dump (${found}).`,
      fix: "Use an intact copy of the dump file; nothing was written.",
    },
  ]);
}

/**
 * @param name the dump's name in error messages, such as its path
 * @throws Refusal if the dump is damaged, or a root already exists. Nothing was written then
 * @throws TreeStoppedError, and errors of the wire client, part way. Clear the roots with `removeTree`, then load again
 */
export async function loadTree(name: string, open: OpenDump, target: Namespace): Promise<DumpContents> {
  const contents = await verifyDumpIntegrity(name, open);
  return withTreeWriter(target, 1, async (writer) => {
    const present = await requireRootsAbsent(writer, contents.roots);
    const identities = (await target.identities?.()) ?? [];
    const load = new DumpLoader(writer, identities, present);
    for (const root of contents.roots) await createEmptyParents(writer, root);
    for await (const text of readDumpLines(await open())) {
      const line = parseDumpLine(text);
      if (line) await load.loadLine(line);
    }
    await load.finish();
    return contents;
  });
}

const MAX_BATCHES_IN_FLIGHT = 8;

class DumpLoader {
  private operations: MultiOp[] = [];
  private bytes = 0;
  private readonly sent: Promise<void>[] = [];
  private readonly late = new Map<string, readonly Acl[]>();
  private readonly carrier: CounterAdvancer;

  constructor(
    private readonly writer: TreeWriter,
    private readonly identities: readonly Identity[],
    /** The roots that already exist, which can only be `/`, with the number of children ever created below them. */
    private readonly present: ReadonlyMap<string, number>,
  ) {
    this.carrier = new CounterAdvancer(writer);
  }

  async loadLine(line: DumpLine): Promise<void> {
    if ("done" in line) {
      const pairs = Math.max(0, line.pairs - (this.present.get(line.done) ?? 0));
      this.carrier.add({ path: line.done, pairs, acl: this.late.get(line.done) });
      this.late.delete(line.done);
    }
    if ("path" in line) this.queueCreate(line);
    if (this.operations.length >= BATCH_LIMITS.count || this.bytes >= BATCH_LIMITS.bytes) await this.flush();
    if (!this.carrier.hasFullBatch) return;
    // The parents must be created before their counters are advanced, so send the creates first, on the same session.
    await this.flush();
    while (this.carrier.hasFullBatch) await this.carrier.runNextBatch(true);
  }

  async finish(): Promise<void> {
    await this.flush();
    await Promise.all(this.sent.splice(0));
    for (let batch = this.carrier.runNextBatch(false); batch; batch = this.carrier.runNextBatch(false))
      await batch;
  }

  private queueCreate({ path, data, acl: entries, children }: DumpZnode): void {
    const final = entries.map(([perms, scheme, id]) => ({ perms, scheme, id }));
    const late = children === true && !canManageChildren(final, this.identities);
    const acl = late ? buildTemporaryAcl(final, this.identities) : final;
    const content = data === null ? null : Buffer.from(data, "base64");
    if (this.present.has(path)) this.operations.push({ kind: "setData", path, data: content });
    else this.operations.push({ kind: "create", path, data: content, acl });
    if (late || this.present.has(path)) this.late.set(path, final);
    this.bytes += path.length + (content?.length ?? 0);
  }

  private async flush(): Promise<void> {
    const { operations } = this;
    this.operations = [];
    this.bytes = 0;
    const written = this.writer.apply(operations);
    // Avoid an unhandled rejection. The error is reported when this promise is awaited later.
    written.catch(() => {});
    this.sent.push(written);
    if (this.sent.length >= MAX_BATCHES_IN_FLIGHT) await this.sent.shift();
  }
}

/**
 * Checks that the roots do not exist yet, except `/`, whose number of children ever created is returned.
 * @throws Refusal if a root already exists
 */
async function requireRootsAbsent(
  writer: TreeWriter,
  roots: readonly string[],
): Promise<Map<string, number>> {
  const stats = await Promise.all(roots.map((root) => writer.stat(root)));
  const present = new Map<string, number>();
  const problems = roots.flatMap((root, index): Problem | [] => {
    const stat = stats[index];
    if (!stat) return [];
    const top = toServerPath(writer.namespace, root) === "/";
    present.set(root, countChildrenEverCreated(stat));
    // Accept the root `/` with one child, because neither `/` nor its child /zookeeper can be removed.
    if (top && stat.numChildren <= 1) return [];
    return {
      code: "dump-root-not-empty",
      where: `${writer.namespace.name}: ${toServerPath(writer.namespace, root)}`,
      message:
        `this znode exists already, with ${stat.numChildren} children. ` +
        `A dump is loaded only where there is ${top ? "nothing but /zookeeper" : "nothing"}.`,
      fix: "Load the dump into an ensemble that does not have these znodes. They may be in use, so nothing was changed.",
    };
  });
  if (problems.length > 0) throw new Refusal(problems);
  return present;
}

async function* readDumpLines(bytes: AsyncIterable<Buffer>): AsyncGenerator<string> {
  const source = Readable.from(bytes);
  const gunzip = createGunzip();
  source.on("error", (error) => gunzip.destroy(error));
  gunzip.on("close", () => source.destroy());
  let rest = "";
  const decoder = new TextDecoder();
  for await (const chunk of source.pipe(gunzip)) {
    const [first = "", ...others] = decoder.decode(chunk as Buffer, { stream: true }).split("\n");
    if (others.length === 0) {
      rest += first;
      continue;
    }
    yield rest + first;
    rest = others.pop() ?? "";
    yield* others;
  }
  if (rest !== "") yield rest;
}
