/**
 * Writes raw znodes, like a program with its own ZooKeeper client: persistent, sequential, ephemeral, with and without
 * ACLs, from empty to 900 KB.
 *
 * The writer closes its session while paused, so that a migration does not report it as a foreign client.
 */
import { createHash, randomBytes } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import {
  openNativeSession,
  ZK_NODE_EXISTS,
  ZkFailure,
  type ZnodeKind,
  type ZooKeeperSession,
} from "../zookeeper-session";
import type { Ledger, ZnodeEntry } from "./ledger";
import { WriterLoop } from "./writer-loop";

/** Credentials of the load generator, the only user that can read the znodes with a digest ACL. */
export const LOAD_DIGEST = "load:lab-only";
export const LOAD_ROOT = "/lab-load";
const SHAPES: readonly ZnodeKind[] = ["persistent", "persistent", "sequential", "sequential", "ephemeral"];
const SIZES_BYTES = [0, 1, 24, 24, 200, 200, 1_000, 8_000, 50_000];
const LARGEST_BYTES = 900_000;
const LARGEST_EVERY = 250;
const DIGEST_ACL_EVERY = 7;
const REPLY_TIMEOUT_MS = 15_000;

export class ZnodeWriter {
  readonly loop: WriterLoop;
  private session: ZooKeeperSession | undefined;
  private next = 0;
  private lost = false;

  constructor(
    private connectString: string,
    private readonly run: string,
    private readonly ledger: Ledger,
    perSecond: number,
  ) {
    this.loop = new WriterLoop(() => this.writeNextZnode(), perSecond);
  }

  /** Stops writing and closes the session. */
  async pause(): Promise<void> {
    await this.loop.pause();
    await this.disconnect();
  }

  /** Pauses the writer, and makes it open a new session to these servers when it resumes. */
  async repoint(connectString: string): Promise<void> {
    await this.loop.pause();
    await this.disconnect();
    this.connectString = connectString;
  }

  private async writeNextZnode(): Promise<void> {
    const id = this.next++;
    try {
      const session = await this.ensureSession();
      this.ledger.add(await withReplyTimeout(createZnode(session, this.run, id)));
      this.lost = false;
    } catch (error) {
      if (!this.lost) this.ledger.note(`znodes: ${error instanceof Error ? error.message : String(error)}`);
      this.lost = true;
      if (!(error instanceof ZkFailure)) await this.disconnect();
      await sleep(100);
    }
  }

  private async ensureSession(): Promise<ZooKeeperSession> {
    if (this.session && !this.session.isOver) return this.session;
    const session = await openNativeSession(this.connectString, {
      timeoutMs: 10_000,
      connectWithinMs: 3_000,
      digest: LOAD_DIGEST,
    });
    this.session = session;
    for (const path of [LOAD_ROOT, `${LOAD_ROOT}/${this.run}`]) {
      await session.create(path, "").catch((error: unknown) => {
        if (!(error instanceof ZkFailure && error.code === ZK_NODE_EXISTS)) throw error;
      });
    }
    return session;
  }

  private async disconnect(): Promise<void> {
    await this.session?.close();
    this.session = undefined;
  }
}

/** Converts `user:password` to the `user:hash` form that a digest ACL stores. */
export function toDigestIdentity(digest: string): string {
  const user = digest.split(":")[0] ?? "";
  return `${user}:${createHash("sha1").update(digest).digest("base64")}`;
}

async function createZnode(session: ZooKeeperSession, run: string, id: number): Promise<ZnodeEntry> {
  const shape = SHAPES[id % SHAPES.length] ?? "persistent";
  const hasDigestAcl = shape !== "ephemeral" && id % DIGEST_ACL_EVERY === 0;
  const data = randomBytes(
    id % LARGEST_EVERY === LARGEST_EVERY - 2 ? LARGEST_BYTES : (SIZES_BYTES[id % SIZES_BYTES.length] ?? 0),
  );
  const path = await session.create(`${LOAD_ROOT}/${run}/${shape}-${id}-`, data, shape);
  if (hasDigestAcl)
    await session.setAcl(path, [
      { perms: 31, scheme: "digest", auth: toDigestIdentity(LOAD_DIGEST) },
      { perms: 1, scheme: "world", auth: "anyone" },
    ]);
  return {
    kind: "znode",
    at: Date.now(),
    path,
    sha256: createHash("sha256").update(data).digest("hex"),
    bytes: data.length,
    acl: hasDigestAcl ? "digest" : "open",
    shape,
  };
}

/** Adds a time limit, because the C client never answers the calls of an expired session. */
async function withReplyTimeout<T>(work: Promise<T>): Promise<T> {
  const late = new AbortController();
  const timer = sleep(REPLY_TIMEOUT_MS, undefined, { signal: late.signal }).then(() => {
    throw new Error(`no answer within ${REPLY_TIMEOUT_MS} ms`);
  });
  timer.catch(() => undefined);
  try {
    return await Promise.race([work, timer]);
  } finally {
    late.abort();
  }
}
