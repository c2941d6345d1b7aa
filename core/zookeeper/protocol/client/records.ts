/**
 * The records in requests and answers, and their encoding. From `zookeeper.jute` of 3.7.1. 3.4.14 has the same records,
 * except for create2, containers and TTL.
 */
import type { JuteReader, JuteWriter } from "./jute";

export interface Stat {
  readonly czxid: bigint;
  readonly mzxid: bigint;
  /** Milliseconds since 1970. */
  readonly ctime: number;
  readonly mtime: number;
  readonly version: number;
  readonly cversion: number;
  readonly aversion: number;
  /**
   * The owner's session, or 0. It is also 0 for containers and TTL nodes: only a snapshot shows that they are special.
   */
  readonly ephemeralOwner: bigint;
  readonly dataLength: number;
  readonly numChildren: number;
  readonly pzxid: bigint;
}

export interface Acl {
  /** Bits: READ 1, WRITE 2, CREATE 4, DELETE 8, ADMIN 16. */
  readonly perms: number;
  readonly scheme: string;
  readonly id: string;
}

export const OPEN_ACL: readonly Acl[] = [{ perms: 31, scheme: "world", id: "anyone" }];

export type CreateMode =
  | "persistent"
  | "ephemeral"
  | "persistentSequential"
  | "ephemeralSequential"
  | "container"
  | { readonly ttlMs: number; readonly sequential?: boolean };

export interface CreateOptions {
  /** @default OPEN_ACL */
  readonly acl?: readonly Acl[];
  /** Containers need 3.5.3, TTL nodes 3.5.3 with `extendedTypesEnabled`. @default "persistent" */
  readonly mode?: CreateMode;
}

/** One operation of a multi. A version of −1, the default, means any. */
export type MultiOp =
  | ({ readonly kind: "create" } & NewNode)
  | { readonly kind: "delete"; readonly path: string; readonly version?: number }
  | {
      readonly kind: "setData";
      readonly path: string;
      readonly data: Buffer | null;
      readonly version?: number;
    }
  | { readonly kind: "check"; readonly path: string; readonly version: number };

export type OperationResult =
  | { readonly kind: "create"; readonly path: string }
  | { readonly kind: "delete" }
  | { readonly kind: "setData"; readonly stat: Stat }
  | { readonly kind: "check" };

/** The result for one path of a multiRead: its data, or an error code. */
export type DataResult = { readonly data: Buffer | null; readonly stat: Stat } | { readonly code: number };

/** The types of requests, and of the transactions that they lead to (`ZooDefs.OpCode`). */
export const OpCode = {
  error: -1,
  create: 1,
  delete: 2,
  exists: 3,
  getData: 4,
  setData: 5,
  getACL: 6,
  setACL: 7,
  sync: 9,
  ping: 11,
  getChildren2: 12,
  check: 13,
  multi: 14,
  create2: 15,
  reconfig: 16,
  createContainer: 19,
  deleteContainer: 20,
  createTTL: 21,
  multiRead: 22,
  auth: 100,
  createSession: -10,
  closeSession: -11,
} as const;

export function readStat(from: JuteReader): Stat {
  return {
    czxid: from.long(),
    mzxid: from.long(),
    ctime: Number(from.long()),
    mtime: Number(from.long()),
    version: from.int(),
    cversion: from.int(),
    aversion: from.int(),
    ephemeralOwner: from.long(),
    dataLength: from.int(),
    numChildren: from.int(),
    pzxid: from.long(),
  };
}

/** The part of a stat that reading a whole tree needs. */
export type BriefStat = Pick<
  Stat,
  "mzxid" | "version" | "cversion" | "ephemeralOwner" | "dataLength" | "numChildren"
>;

/** Reads only the {@link BriefStat} fields, because decoding whole stats is noticeably slow for 100 000 znodes. */
export function readBriefStat(from: JuteReader): BriefStat {
  const stat = {
    mzxid: from.skip(8).long(),
    version: from.skip(2 * 8).int(),
    cversion: from.int(),
    ephemeralOwner: from.skip(4).long(),
    dataLength: from.int(),
    numChildren: from.int(),
  };
  from.skip(8);
  return stat;
}

/** Decodes ACLs and caches the last result, because most znodes have the same ACL as the previous znode. */
export class AclReader {
  private last: { readonly bytes: Buffer; readonly acl: readonly Acl[] } | undefined;

  read(from: JuteReader): readonly Acl[] {
    if (this.last && from.skipIfBytesMatch(this.last.bytes)) return this.last.acl;
    const begin = from.position;
    const acl = readAcl(from);
    this.last = { bytes: Buffer.from(from.sliceFrom(begin)), acl };
    return acl;
  }
}

export function readAcl(from: JuteReader): Acl[] {
  return from.vector(() => ({ perms: from.int(), scheme: from.string(), id: from.string() }));
}

export function writeAcl(to: JuteWriter, acl: readonly Acl[]): void {
  to.vector(acl, ({ perms, scheme, id }) => to.int(perms).string(scheme).string(id));
}

export function getCreateOpCode(mode: CreateMode | undefined): number {
  if (mode === "container") return OpCode.createContainer;
  return typeof mode === "object" ? OpCode.createTTL : OpCode.create;
}

export interface NewNode extends CreateOptions {
  readonly path: string;
  readonly data: Buffer | null;
}

export function writeCreateRequest(to: JuteWriter, node: NewNode): void {
  const { path, data, acl = OPEN_ACL, mode = "persistent" } = node;
  to.string(path).buffer(data);
  writeAcl(to, acl);
  if (typeof mode === "object") to.int(mode.sequential ? 6 : 5).long(BigInt(mode.ttlMs));
  else to.int(FLAGS[mode]);
}

/** Writes one operation of a multi. `resolve` prefixes a path with the chroot. */
export function writeMultiOperation(
  to: JuteWriter,
  operation: MultiOp,
  resolve: (path: string) => string,
): void {
  const path = resolve(operation.path);
  const writeHeader = (code: number) => to.int(code).boolean(false).int(-1);
  switch (operation.kind) {
    case "create":
      writeHeader(getCreateOpCode(operation.mode));
      return writeCreateRequest(to, { ...operation, path });
    case "delete":
      writeHeader(OpCode.delete)
        .string(path)
        .int(operation.version ?? -1);
      return;
    case "setData":
      writeHeader(OpCode.setData)
        .string(path)
        .buffer(operation.data)
        .int(operation.version ?? -1);
      return;
    case "check":
      writeHeader(OpCode.check).string(path).int(operation.version);
      return;
  }
}

export function writeMultiTerminator(to: JuteWriter): void {
  to.int(-1).boolean(true).int(-1);
}

/** Reads the reply to a multi: its results or, if an operation failed, the error codes of all operations. */
export function readMultiResults(
  from: JuteReader,
  operations: readonly MultiOp[],
): OperationResult[] | number[] {
  const results: OperationResult[] = [];
  const codes: number[] = [];
  for (;;) {
    const type = from.int();
    if (from.boolean()) break;
    from.int();
    const operation = operations[results.length + codes.length];
    if (!operation) throw new RangeError("more answers than operations");
    if (type === OpCode.error) codes.push(from.int());
    else results.push(readOperationResult(from, operation.kind, type));
  }
  return codes.length > 0 ? codes : results;
}

/** Writes a multiRead: a getData without a watch for each path. */
export function writeMultiRead(to: JuteWriter, paths: readonly string[]): void {
  for (const path of paths) to.int(OpCode.getData).boolean(false).int(-1).string(path).boolean(false);
  writeMultiTerminator(to);
}

/** The answer to a multiRead, in the order of its paths. */
export function readMultiReadResults(from: JuteReader): DataResult[] {
  const results: DataResult[] = [];
  for (;;) {
    const type = from.int();
    if (from.boolean()) return results;
    from.int();
    results.push(
      type === OpCode.error ? { code: from.int() } : { data: from.buffer(), stat: readStat(from) },
    );
  }
}

const FLAGS: Readonly<Record<Exclude<CreateMode, object>, number>> = {
  persistent: 0,
  ephemeral: 1,
  persistentSequential: 2,
  ephemeralSequential: 3,
  container: 4,
};

function readOperationResult(from: JuteReader, kind: MultiOp["kind"], type: number): OperationResult {
  switch (kind) {
    case "create": {
      const path = from.string();
      // Skip the stat that the reply includes for containers and TTL znodes.
      if (type !== OpCode.create) readStat(from);
      return { kind, path };
    }
    case "setData":
      return { kind, stat: readStat(from) };
    default:
      return { kind };
  }
}
