/**
 * Finds the znodes whose data names one of an ensemble's servers, such as an HBase replication peer. A migration copies
 * data unchanged, so programs that read such a znode keep connecting to the old servers.
 */
import { isIP } from "node:net";
import { isInternalZnode } from "./digest-parts";
import { listTxnChanges, parseTxn } from "./txn";
import type { ZnodeView } from "./znode";

/** Feed it a snapshot's znodes, and then the later transactions in order. */
export class AddressSearch {
  private readonly connectString: RegExp;
  private readonly mention: RegExp;
  private readonly anyName: RegExp;
  /** For each matching path, whether its data has a client port as well as a server's name. */
  private readonly matches = new Map<string, boolean>();
  private chunk: { readonly bytes: Buffer; readonly hasName: boolean } | undefined;

  /**
   * @param names the servers' host names and IP addresses. A name also matches without its domain, or with another.
   * @param clientPorts a name that is followed by any other port refers to another service on that host
   */
  constructor(names: readonly string[], clientPorts: readonly number[]) {
    const patterns = names.map((name) =>
      isIP(name)
        ? escapeRegExp(name)
        : `${escapeRegExp(name.replace(/\..*/, ""))}(?:\\.[a-z][\\w-]{0,62}){0,9}`,
    );
    const server = `(?:${[...new Set(patterns)].join("|")})`;
    this.anyName = new RegExp(server, "i");
    // HBase writes the port only after the last host. No boundary is required before the name, because in protobuf a
    // string follows its length, which may be any character.
    this.connectString = new RegExp(
      `${server}\\]?(?:,[\\w.-]{1,255}){0,9}:(?:${clientPorts.join("|")})(?!\\d)`,
      "i",
    );
    this.mention = new RegExp(`(?<![\\w.-])${server}(?![\\w-]|\\.\\w|\\]?:\\d)`, "i");
  }

  onNode(node: ZnodeView): void {
    // Most chunks of a snapshot name no server, and one search of a chunk is much cheaper than one for each znode.
    if (node.buffer !== this.chunk?.bytes)
      this.chunk = { bytes: node.buffer, hasName: this.anyName.test(node.buffer.toString("latin1")) };
    if (!this.chunk.hasName || node.dataBytes === 0) return;
    const text = node.buffer.toString("latin1", node.dataStart, node.dataEnd);
    if (this.anyName.test(text) && !isInternalZnode(node.pathBytes)) this.classify(node.path, text);
  }

  /** @throws BrokenFileError if the transaction is malformed */
  onTransaction(file: string, payload: Buffer): void {
    if (this.matches.size === 0 && !this.anyName.test(payload.toString("latin1"))) return;
    for (const change of listTxnChanges(file, parseTxn(payload))) {
      if (change.kind === "setACL" || isInternalZnode(Buffer.from(change.path))) continue;
      this.matches.delete(change.path);
      if (change.kind !== "delete") this.classify(change.path, change.data?.toString("latin1") ?? "");
    }
  }

  /** Returns the matching paths. Connect strings come first, since a bare name may refer to another role of the host. */
  listPaths(): string[] {
    const select = (hasPort: boolean) =>
      [...this.matches].flatMap(([path, found]) => (found === hasPort ? [path] : [])).sort();
    return [...select(true), ...select(false)];
  }

  private classify(path: string, text: string): void {
    if (this.connectString.test(text)) this.matches.set(path, true);
    else if (this.mention.test(text)) this.matches.set(path, false);
  }
}

function escapeRegExp(text: string): string {
  return text.replace(/\W/g, "\\$&");
}
