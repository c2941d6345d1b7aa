/**
 * The world of the topology's dimension `shared`: a target whose owner has a policy and a second tenant, and an application whose
 * subtree moves there by the strategy `tree`. The application is no declared consumer. The operator stops it for the final copy,
 * and starts it on the active side once a command has succeeded.
 */
import { isDeepStrictEqual } from "node:util";
import type { ActiveSide } from "../../../../core/engine/operation";
import { OPEN_ACL, type Acl } from "../../../../core/zookeeper/protocol/client/records";
import { isAtOrBelow } from "../../../../core/zookeeper/protocol/znode-path";
import { getMembers, type ClientTree, type Cluster, type Znodes } from "../cluster";
import { commitWrites, createZnodes, grantToLogin, listSubtree, PERMISSIONS } from "../znodes";
import type { Write } from "../znodes";
import type { Topology } from "./sequence";
import { findOpenServer } from "./truth";

export const ROOT = "/shared/apps/ours";
const [APP_LOGIN, OWNER_LOGIN, TENANT_LOGIN] = [
  "app:app-secret",
  "owner:owner-secret",
  "tenant:tenant-secret",
];
export const TREE_STRATEGY = { kind: "tree", roots: [ROOT], digests: [APP_LOGIN] } as const;

const WORLD_READS: Acl = { perms: PERMISSIONS.read, scheme: "world", id: "anyone" };
const APP_ACL = [grantToLogin(APP_LOGIN)];
const LOCKED_ACL = [grantToLogin(OWNER_LOGIN), WORLD_READS];
const TENANT_ROOT = "/shared/theirs";
const HEAP_MIB = 64;

type Policy = Exclude<Topology["shared"], "false">;

/** Each of the last three forbids the move. */
const POLICIES: Readonly<
  Record<
    Policy,
    { root: "lent" | "absent"; parentAcl: readonly Acl[]; maxZnodes?: number; freeBytes?: number }
  >
> = {
  lent: { root: "lent", parentAcl: LOCKED_ACL },
  open: { root: "absent", parentAcl: OPEN_ACL },
  locked: { root: "absent", parentAcl: LOCKED_ACL },
  "tight-quota": { root: "lent", parentAcl: LOCKED_ACL, maxZnodes: 10 },
  "tight-heap": { root: "lent", parentAcl: LOCKED_ACL, freeBytes: 20_000 },
};

/** Follows the application and the tenant, and knows what each must find. */
export class SharedTarget {
  /** The side on which the application runs, or was stopped. */
  private side: ActiveSide = "source";
  /** From the final copy until a command succeeds. Either side may be the active one meanwhile. */
  isAppStopped = false;
  /** The application's znodes after its last write. */
  private written: Znodes;
  /** The target's znodes before the first command. */
  private readonly original: Znodes;
  private appWrites = 0;
  private tenantFailure?: string;

  constructor(private readonly cluster: Cluster) {
    this.written = cluster.trees!.source!.znodes;
    this.original = cluster.trees!.target!.znodes;
  }

  static deploy(cluster: Cluster, policy: Policy): SharedTarget {
    cluster.trees = { source: buildSourceTree(), target: buildTargetTree(policy) };
    for (const server of getMembers(cluster, "target")) server.heapFlag = `-Xmx${HEAP_MIB}m`;
    return new SharedTarget(cluster);
  }

  copyFor(cluster: Cluster): SharedTarget {
    return Object.assign(new SharedTarget(cluster), this, { cluster });
  }

  /** @param journalEntry the last entry of the running command, such as `intent copy bulk` */
  write(journalEntry = ""): void {
    this.isAppStopped ||= /^intent (record zxid|verify copy)$/.test(journalEntry);
    this.writeAsTenant();
    if (!this.isAppStopped) this.writeAsApp();
  }

  /** @returns what the application misses there */
  startApp(side: ActiveSide): string | undefined {
    const isComplete = isDeepStrictEqual(
      describeAppData(this.getZnodes(side)),
      describeAppData(this.written),
    );
    Object.assign(this, { side, isAppStopped: false });
    return isComplete
      ? undefined
      : `the ${side} is active, but does not have exactly the application's znodes`;
  }

  /** Says what has happened to the owner's or the tenant's part of the target, if anything has. */
  findDisturbance(): string | undefined {
    if (this.tenantFailure) return this.tenantFailure;
    const znodes = this.getZnodes("target");
    for (const [path, { acl, data }] of this.original) {
      const now = znodes.get(path);
      if (!now) return "a znode of the target's owner was deleted";
      if (!isDeepStrictEqual(now.acl, acl)) return "an ACL of the target's owner was changed";
      if (path !== ROOT && !isDeepStrictEqual(now.data, data))
        return "a znode of the target's owner was changed";
    }
    return undefined;
  }

  /** Whether the target has only the znodes that it began with, and an empty root. */
  get isAsItBegan(): boolean {
    const znodes = this.getZnodes("target");
    return znodes.size === this.original.size && !znodes.get(ROOT)?.data?.length;
  }

  get hasJobWritten(): boolean {
    return this.getZnodes("target").has(`${ROOT}/job`);
  }

  private getZnodes(side: ActiveSide): Znodes {
    return this.cluster.trees![side]!.znodes;
  }

  /** The tenant needs room in the quota for a moment. */
  private writeAsTenant(): void {
    const { cluster } = this;
    const { heapBytes } = cluster.trees!.target!;
    if (heapBytes && getMembers(cluster, "target").every(({ process }) => !process))
      this.tenantFailure ??= "the shared target has run out of heap";
    if (!findOpenServer(cluster, "target")) return;
    const path = `${TENANT_ROOT}/lock`;
    const writes: Write[] = [
      { type: "create", path, data: null, acl: OPEN_ACL },
      { type: "delete", path },
    ];
    if (commitWrites(cluster, "target", writes, [TENANT_LOGIN]))
      this.tenantFailure ??= "a write of the tenant fails";
  }

  /** Sets a znode, and replaces an item of a queue, so that no znode of an earlier copy stays equal to the source's for long. */
  private writeAsApp(): void {
    const { cluster, side, appWrites } = this;
    if (!findOpenServer(cluster, side)) return;
    const writes: Write[] = [
      { type: "setData", path: `${ROOT}/state`, data: Buffer.from(String(appWrites + 1)) },
      { type: "delete", path: `${ROOT}/queue/item-${appWrites}` },
      { type: "create", path: `${ROOT}/queue/item-${appWrites + 1}`, data: null, acl: APP_ACL },
    ];
    if (commitWrites(cluster, side, writes, [APP_LOGIN])) return;
    this.appWrites++;
    this.written = this.getZnodes(side);
  }
}

/** The steady job of `job.ts` writes below the target's root, as long as that exists. */
export function writeAsJob(cluster: Cluster): void {
  if (cluster.job?.rhythm !== "steady" || !findOpenServer(cluster, "target")) return;
  const path = `${ROOT}/job`;
  const write: Write = cluster.trees!.target!.znodes.has(path)
    ? { type: "setData", path, data: Buffer.from(String(Date.now())) }
    : { type: "create", path, data: null, acl: APP_ACL };
  commitWrites(cluster, "target", [write], [APP_LOGIN]);
}

/** The root's ACL is left out, because the target's owner may have chosen it. */
function describeAppData(znodes: Znodes) {
  const subtree = listSubtree(znodes, ROOT).filter(([path]) => !isAtOrBelow(path, `${ROOT}/job`));
  return Object.fromEntries(
    subtree.map(([path, { data, acl }]) => [
      path,
      { data: String(data ?? ""), acl: path === ROOT ? [] : acl },
    ]),
  );
}

/** The large znodes need a multi each, so that a copy can be killed half-way. */
function buildSourceTree(): ClientTree {
  const large = { data: "x".repeat(20_000), acl: APP_ACL };
  const znodes = createZnodes({
    "/shared": {},
    "/shared/apps": {},
    [ROOT]: { data: "root", acl: APP_ACL },
    [`${ROOT}/state`]: { data: "0", acl: [...APP_ACL, WORLD_READS] },
    [`${ROOT}/queue`]: { acl: APP_ACL },
    [`${ROOT}/queue/item-0`]: { acl: APP_ACL },
    [`${ROOT}/tables`]: {},
    [`${ROOT}/tables/first`]: large,
    [`${ROOT}/tables/second`]: large,
  });
  return { znodes };
}

function buildTargetTree(policy: Policy): ClientTree {
  const { root, parentAcl, maxZnodes = 100, freeBytes } = POLICIES[policy];
  const znodes = createZnodes({
    "/shared": { data: "the owner's", acl: parentAcl },
    [TENANT_ROOT]: { data: "the tenant's", acl: [grantToLogin(TENANT_LOGIN)] },
    ...(root === "lent" && {
      "/shared/apps": { acl: parentAcl },
      [ROOT]: { acl: [grantToLogin(OWNER_LOGIN), ...APP_ACL] },
    }),
    "/zookeeper/quota/shared": {},
    "/zookeeper/quota/shared/zookeeper_limits": { data: `count=-1,bytes=-1=;countHardLimit=${maxZnodes}` },
    "/zookeeper/quota/shared/zookeeper_stats": {},
  });
  const heapBytes = HEAP_MIB * 2 ** 20;
  return { znodes, heapBytes, otherBytes: freeBytes === undefined ? 2 ** 20 : heapBytes - freeBytes };
}
