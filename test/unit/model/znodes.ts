/**
 * A fake of the tree that clients see, with ACLs, hard quotas and a heap, for moves by the strategy `tree`. Such a move never
 * replaces a server's files, so one tree stands for all servers of an ensemble, and its writes reach the logs only as their zxids.
 * It follows `PrepRequestProcessor` and `FinalRequestProcessor` of 3.7.1, and has only persistent znodes.
 */
import { createHash } from "node:crypto";
import { Code } from "../../../core/zookeeper/protocol/client/errors";
import type { JuteReader, JuteWriter } from "../../../core/zookeeper/protocol/client/jute";
import {
  OpCode,
  OPEN_ACL,
  readAcl,
  writeAcl,
  type Acl,
} from "../../../core/zookeeper/protocol/client/records";
import { isAtOrBelow } from "../../../core/zookeeper/protocol/znode-path";
import {
  getLeader,
  getMembers,
  type ClientTree,
  type Cluster,
  type EnsembleName,
  type Znode,
  type Znodes,
} from "./cluster";
import { encodeInt } from "./data-files";
import { NotModelled } from "./not-modelled";
import { commitTxn, createErrorTxnRequest, getReportedZxid } from "./zookeeper";

export type Write =
  | {
      readonly type: "create";
      readonly path: string;
      readonly data: Buffer | null;
      readonly acl: readonly Acl[];
    }
  | {
      readonly type: "setData";
      readonly path: string;
      readonly data: Buffer | null;
      readonly version?: number;
    }
  | {
      readonly type: "setACL";
      readonly path: string;
      readonly acl: readonly Acl[];
      readonly version?: number;
    }
  | { readonly type: "delete" | "check"; readonly path: string; readonly version?: number };

/** A session's digest logins, as `user:password`. */
type Logins = readonly string[];

export const PERMISSIONS = { read: 1, write: 2, create: 4, delete: 8, admin: 16, all: 31 } as const;
const QUOTA_ROOT = "/zookeeper/quota";
const NO_QUORUM = -4;

export function createZnodes(
  contents: Readonly<Record<string, { data?: string; acl?: readonly Acl[] }>>,
): Znodes {
  const all: typeof contents = { "/": {}, "/zookeeper": {}, [QUOTA_ROOT]: {}, ...contents };
  const znodes = new Map<string, Znode>();
  for (const [path, { data = "", acl = OPEN_ACL }] of Object.entries(all)) {
    const children = Object.keys(all).filter((child) => child !== "/" && getParent(child) === path);
    znodes.set(path, { ...createZnode(Buffer.from(data), acl, 0n), cversion: children.length });
  }
  return znodes;
}

export function grantToLogin(login: string): Acl {
  const digest = createHash("sha1").update(login).digest("base64");
  return { perms: PERMISSIONS.all, scheme: "digest", id: `${login.split(":")[0]}:${digest}` };
}

export function countDataBytes({ znodes, otherBytes = 0 }: ClientTree): number {
  return znodes
    .entries()
    .reduce((sum, [path, { data }]) => sum + path.length + (data?.length ?? 0), otherBytes);
}

/** Commits all writes or none. @returns the error code of the first that fails, and its position */
export function commitWrites(
  cluster: Cluster,
  side: EnsembleName,
  writes: readonly Write[],
  logins: Logins,
): { readonly code: number; readonly index: number } | undefined {
  const tree = cluster.trees![side]!;
  if (!commitTxn(cluster, side, createErrorTxnRequest({ session: 1n, cxid: 1 }, encodeInt(Code.noNode))))
    return { code: NO_QUORUM, index: 0 };
  const zxid = getReportedZxid(getLeader(cluster, side)!.process!);
  const znodes = new Map(tree.znodes);
  for (const [index, write] of writes.entries()) {
    const code = applyWrite(znodes, write, { zxid, logins });
    if (code !== Code.ok) return { code, index };
  }
  const changed = { ...tree, znodes };
  cluster.trees = { ...cluster.trees, [side]: changed };
  if (countDataBytes(changed) > (tree.heapBytes ?? Infinity))
    for (const server of getMembers(cluster, side)) server.process = undefined;
  return undefined;
}

interface ZnodeRequest {
  readonly type: number;
  readonly body: JuteReader;
  readonly logins: Logins;
  /** Writes the reply's header. */
  readonly startReply: (code: number) => JuteWriter;
}

/** @returns undefined unless the request is about znodes */
export function answerZnodeRequest(
  cluster: Cluster,
  side: EnsembleName,
  request: ZnodeRequest,
): JuteWriter | undefined {
  const { type, body, logins, startReply } = request;
  const getZnodes = () => cluster.trees![side]!.znodes;
  if (type === OpCode.sync) return startReply(Code.ok).string(body.string());
  if (type in READ_PERMISSIONS) {
    const path = body.string();
    const code = checkRead(getZnodes(), { type, path, logins });
    return code === Code.ok
      ? writeRead(startReply(code), getZnodes(), { type, path, logins })
      : startReply(code);
  }
  if (type === OpCode.multiRead) {
    const reply = startReply(Code.ok);
    while (readMultiHeader(body) !== undefined) {
      const read = { type: OpCode.getData, path: body.string(), logins };
      body.boolean();
      const code = checkRead(getZnodes(), read);
      if (code === Code.ok) writeRead(writeMultiHeader(reply, read.type), getZnodes(), read);
      else writeMultiHeader(reply, OpCode.error, code).int(code);
    }
    return endMulti(reply);
  }
  if (type === OpCode.multi) {
    const writes: Write[] = [];
    for (let next = readMultiHeader(body); next !== undefined; next = readMultiHeader(body))
      writes.push(readWrite(next, body));
    const failure = commitWrites(cluster, side, writes, logins);
    if (failure?.code === NO_QUORUM) return startReply(NO_QUORUM);
    const reply = startReply(Code.ok);
    for (const [index, write] of writes.entries()) {
      if (!failure) writeResult(writeMultiHeader(reply, OpCode[write.type]), getZnodes(), write);
      else {
        const code = [Code.ok, failure.code, Code.runtimeInconsistency][
          Math.sign(index - failure.index) + 1
        ]!;
        writeMultiHeader(reply, OpCode.error, code).int(code);
      }
    }
    return endMulti(reply);
  }
  if (!isWriteRequest(type)) return undefined;
  const write = readWrite(type, body);
  const failure = commitWrites(cluster, side, [write], logins);
  return failure ? startReply(failure.code) : writeResult(startReply(Code.ok), getZnodes(), write);
}

export function isWriteRequest(type: number): boolean {
  return [OpCode.create, OpCode.delete, OpCode.setData, OpCode.setACL, OpCode.multi].some(
    (code) => code === type,
  );
}

// Writes.

function applyWrite(
  znodes: Map<string, Znode>,
  write: Write,
  { zxid, logins }: { readonly zxid: bigint; readonly logins: Logins },
): number {
  const { path } = write;
  const [znode, parent] = [znodes.get(path), znodes.get(getParent(path))];
  const countChildChange = () =>
    znodes.set(getParent(path), { ...parent!, cversion: parent!.cversion + 1, pzxid: zxid });
  if (write.type === "create") {
    if (!parent) return Code.noNode;
    if (!isAllowed(parent, PERMISSIONS.create, logins)) return Code.noAuth;
    if (znode) return Code.nodeExists;
    znodes.set(path, createZnode(write.data, write.acl, zxid));
    countChildChange();
    return exceedsQuota(znodes, path) ? Code.quotaExceeded : Code.ok;
  }
  if (write.type === "delete" && parent && !isAllowed(parent, PERMISSIONS.delete, logins)) return Code.noAuth;
  if (!znode) return Code.noNode;
  const needed = {
    delete: 0,
    check: PERMISSIONS.read,
    setData: PERMISSIONS.write,
    setACL: PERMISSIONS.admin,
  };
  if (needed[write.type] && !isAllowed(znode, needed[write.type], logins)) return Code.noAuth;
  const { version = -1 } = write;
  if (version !== -1 && version !== (write.type === "setACL" ? znode.aversion : znode.version))
    return Code.badVersion;
  if (write.type === "setData")
    znodes.set(path, { ...znode, data: write.data, version: znode.version + 1, mzxid: zxid });
  if (write.type === "setACL") znodes.set(path, { ...znode, acl: write.acl, aversion: znode.aversion + 1 });
  if (write.type === "delete") {
    if (listChildren(znodes, path).length > 0) return Code.notEmpty;
    znodes.delete(path);
    countChildChange();
  }
  return Code.ok;
}

function createZnode(data: Buffer | null, acl: readonly Acl[], zxid: bigint): Znode {
  return { data, acl, czxid: zxid, mzxid: zxid, pzxid: zxid, version: 0, cversion: 0, aversion: 0 };
}

/** Only the limit on the number of znodes is enforced. */
function exceedsQuota(znodes: Znodes, path: string): boolean {
  if (path === "/") return false;
  const limits = String(znodes.get(`${QUOTA_ROOT}${path}/zookeeper_limits`)?.data);
  const limit = /countHardLimit=(\d+)/.exec(limits)?.[1];
  if (limit === undefined) return exceedsQuota(znodes, getParent(path));
  return listSubtree(znodes, path).length > Number(limit);
}

function readWrite(type: number, body: JuteReader): Write {
  const path = body.string();
  const readData = () => {
    const data = body.buffer();
    return data && Buffer.from(data);
  };
  if (type === OpCode.setData) return { type: "setData", path, data: readData(), version: body.int() };
  if (type === OpCode.setACL) return { type: "setACL", path, acl: readAcl(body), version: body.int() };
  if (type === OpCode.delete) return { type: "delete", path, version: body.int() };
  if (type === OpCode.check) return { type: "check", path, version: body.int() };
  const creation = { type: "create", path, data: readData(), acl: readAcl(body) } as const;
  if (type !== OpCode.create || body.int() !== 0)
    throw new NotModelled("a znode that is not plain and persistent", "readWrite in znodes.ts");
  return creation;
}

function writeResult(reply: JuteWriter, znodes: Znodes, { type, path }: Write): JuteWriter {
  if (type === "create") return reply.string(path);
  return type === "setData" || type === "setACL" ? writeStat(reply, znodes, path) : reply;
}

// Reads.

/** A read needs any one of these permissions. */
const READ_PERMISSIONS: Readonly<Record<number, number>> = {
  [OpCode.exists]: 0,
  [OpCode.getData]: PERMISSIONS.read,
  [OpCode.getChildren2]: PERMISSIONS.read,
  [OpCode.getACL]: PERMISSIONS.read | PERMISSIONS.admin,
};

interface Read {
  readonly type: number;
  readonly path: string;
  readonly logins: Logins;
}

function checkRead(znodes: Znodes, { type, path, logins }: Read): number {
  const znode = znodes.get(path);
  if (!znode) return Code.noNode;
  return type === OpCode.exists || isAllowed(znode, READ_PERMISSIONS[type]!, logins) ? Code.ok : Code.noAuth;
}

function writeRead(reply: JuteWriter, znodes: Znodes, { type, path, logins }: Read): JuteWriter {
  const znode = znodes.get(path)!;
  if (type === OpCode.getData) reply.buffer(readQuotaUsage(znodes, path) ?? znode.data);
  if (type === OpCode.getChildren2) reply.vector(listChildren(znodes, path), (name) => reply.string(name));
  if (type === OpCode.getACL) {
    const mask = (entry: Acl) =>
      entry.scheme === "digest" ? { ...entry, id: entry.id.replace(/:.*/, ":x") } : entry;
    writeAcl(reply, isAllowed(znode, PERMISSIONS.admin, logins) ? znode.acl : znode.acl.map(mask));
  }
  return writeStat(reply, znodes, path);
}

function readQuotaUsage(znodes: Znodes, path: string): Buffer | undefined {
  const limited = new RegExp(`^${QUOTA_ROOT}(.+)/zookeeper_stats$`).exec(path)?.[1];
  if (limited === undefined) return undefined;
  const subtree = listSubtree(znodes, limited);
  const bytes = subtree.reduce((sum, [, { data }]) => sum + (data?.length ?? 0), 0);
  return Buffer.from(`count=${subtree.length},bytes=${bytes}`);
}

/** A multi may delete a znode that it has set. Its stat is then empty, which no caller reads. */
function writeStat(reply: JuteWriter, znodes: Znodes, path: string): JuteWriter {
  const { czxid, mzxid, pzxid, version, cversion, aversion, data } =
    znodes.get(path) ?? createZnode(null, [], 0n);
  reply.long(czxid).long(mzxid).long(0n).long(0n).int(version).int(cversion).int(aversion).long(0n);
  return reply
    .int(data?.length ?? 0)
    .int(listChildren(znodes, path).length)
    .long(pzxid);
}

// Helpers.

export function listSubtree(znodes: Znodes, root: string): [string, Znode][] {
  return [...znodes].filter(([path]) => isAtOrBelow(path, root));
}

function listChildren(znodes: Znodes, parent: string): string[] {
  const paths = [...znodes.keys()].filter((path) => path !== "/" && getParent(path) === parent);
  return paths.map((path) => path.slice(path.lastIndexOf("/") + 1));
}

function getParent(path: string): string {
  return path.slice(0, path.lastIndexOf("/")) || "/";
}

function isAllowed({ acl }: Znode, permissions: number, logins: Logins): boolean {
  const isGranted = ({ scheme, id }: Acl) =>
    scheme === "world" || logins.some((login) => grantToLogin(login).id === id);
  return acl.some((entry) => (entry.perms & permissions) !== 0 && isGranted(entry));
}

function readMultiHeader(body: JuteReader): number | undefined {
  const [type, isDone] = [body.int(), body.boolean(), body.int()];
  return isDone ? undefined : type;
}

function writeMultiHeader(reply: JuteWriter, type: number, code: number = Code.ok): JuteWriter {
  return reply.int(type).boolean(false).int(code);
}

function endMulti(reply: JuteWriter): JuteWriter {
  return reply.int(-1).boolean(true).int(-1);
}
