/**
 * The visitor that copies each batch of znodes and lists each directory (a znode with children). See copy.ts for the
 * order.
 *
 * A directory that this run created is empty on the target, so a first copy reads nothing there.
 */
import type { Acl, MultiOp } from "../protocol/client";
import { buildTemporaryAcl, canManageChildren, hasMaskedDigest, isRestricted, isSameAcl } from "./acl";
import { NO_COUNTS, type CopyCounts } from "./copy-counts";
import { Frontier, type Child, type Directory, type TreeVisitor } from "./frontier";
import { isReservedPath, joinChildPath, type Identity } from "./namespace";
import { WALK_OPTIONS, type CopyOptions } from "./options";
import { ProgressMeter } from "./progress";
import { countChildrenEverCreated, isSameData, type TreeReader, type ZnodeMetadata } from "./read";
import { removeSubtrees } from "./remove";
import { checkTemporaryNameIsFree, CounterAdvancer } from "./sequence-counters";
import { BATCH_LIMITS, splitIntoBatches, type TreeWriter } from "./write";
import {
  ephemeralConflictError,
  maskedAclError,
  reservedPathError,
  restrictedAclError,
} from "./znode-errors";

export interface CopyDirectory extends Directory {
  /** Whether this run created the znode, in which case it has no children on the target yet. */
  readonly fresh: boolean;
  /** The ACL to set once the children have been created. */
  readonly acl?: readonly Acl[];
  /** The number of children that are not processed yet. */
  pending: number;
  /**
   * The number of children ever created, on the source (`wanted`) and on the target (`there`). Undefined above the
   * roots.
   */
  counter?: { readonly wanted: number; there: number };
}

interface VisitedZnode extends Child<CopyDirectory> {
  /** The znode on the source. Absent if it was deleted after its parent was listed. */
  readonly here?: ZnodeMetadata;
  /** The znode on the target, if it exists there. */
  readonly there?: ZnodeMetadata;
}

interface CopyJob extends VisitedZnode {
  readonly here: ZnodeMetadata;
}

interface CopyAccess {
  readonly from: TreeReader;
  readonly to: TreeReader;
  readonly writer: TreeWriter;
  /** The identities of our sessions on the target, as ACLs name them. */
  readonly identities: readonly Identity[];
  /** Returns the names of the sides that apply ACLs to our sessions. */
  readonly listEnforcing: () => Promise<readonly string[]>;
}

const MAX_EXAMPLES = 100;

export class TreeCopy implements TreeVisitor<CopyDirectory> {
  readonly frontier = new Frontier<CopyDirectory>(WALK_OPTIONS);
  readonly counts: CopyCounts = { ...NO_COUNTS, ahead: [] };
  readonly meter: ProgressMeter;
  readonly carrier: CounterAdvancer;

  private readonly from: TreeReader;
  private readonly to: TreeReader;
  private readonly writer: TreeWriter;
  private readonly identities: readonly Identity[];
  private readonly listEnforcing: CopyAccess["listEnforcing"];

  constructor(
    { from, to, writer, identities, listEnforcing }: CopyAccess,
    private readonly options: CopyOptions,
  ) {
    this.from = from;
    this.to = to;
    this.writer = writer;
    this.identities = identities;
    this.listEnforcing = listEnforcing;
    this.meter = new ProgressMeter(options.progress);
    this.carrier = new CounterAdvancer(writer);
  }

  async visit(children: readonly Child<CopyDirectory>[]): Promise<void> {
    const znodes = await this.readBothSides(children);
    // A persistent znode that an earlier copy wrote may since have been replaced by an ephemeral.
    const replaced = znodes.filter(({ here, there }) => there && isEphemeral(here)).map(({ path }) => path);
    if (this.options.removeExtras && replaced.length > 0) await this.removeExtras(replaced);

    const jobs: CopyJob[] = [];
    for (const znode of znodes) {
      const job = this.planZnodeCopy(znode);
      if (job) jobs.push(job);
      else this.markChildDone(znode.directory);
    }
    if (!this.options.allowsRestricted) await this.requireAllRights(jobs);
    for (const batch of splitIntoBatches(jobs, BATCH_LIMITS, estimateJobBytes)) await this.copyBatch(batch);
  }

  async list(directories: readonly CopyDirectory[]): Promise<void> {
    const known = directories.filter(({ fresh }) => !fresh).map(({ path }) => path);
    const [here, found] = await Promise.all([
      this.from.listChildren(directories.map(({ path }) => path)),
      this.to.listChildren(known),
    ]);
    const there = new Map(known.map((path, index) => [path, found[index]]));
    for (const [index, directory] of directories.entries()) {
      const listed = here[index];
      const before = there.get(directory.path);
      const names = this.from.selectVisited(directory.path, listed?.children ?? [], this.options);
      if (before) await this.handleExtraZnodes(directory.path, listed?.children ?? [], before.children);
      if (listed) {
        const created = before ? countChildrenEverCreated(before.stat) : 0;
        directory.counter = { wanted: countChildrenEverCreated(listed.stat), there: created };
        checkTemporaryNameIsFree(directory.path, names);
      }
      directory.pending = names.length;
      if (names.length === 0) this.completeDirectory(directory);
      this.frontier.addChildren(directory, names);
    }
  }

  runDeferredBatch(full: boolean): Promise<void> | undefined {
    return this.carrier.runNextBatch(full);
  }

  private async readBothSides(items: readonly Child<CopyDirectory>[]): Promise<VisitedZnode[]> {
    const known = items.filter(({ directory }) => !directory.fresh).map(({ path }) => path);
    const [here, found] = await Promise.all([
      this.from.readMetadata(items.map(({ path }) => path)),
      this.to.readMetadata(known),
    ]);
    const there = new Map(known.map((path, index) => [path, found[index]]));
    return items.map((child, index) => ({ ...child, here: here[index], there: there.get(child.path) }));
  }

  /** Returns the job that copies a znode, or undefined if the znode is skipped. */
  private planZnodeCopy({ path, directory, here, there }: VisitedZnode): CopyJob | undefined {
    if (!here) return undefined;
    if (isEphemeral(here)) {
      this.counts.ephemerals++;
      return undefined;
    }
    if (hasMaskedDigest(here.acl)) throw maskedAclError(this.from.namespace, path);
    if (isReservedPath(this.to.namespace, path)) throw reservedPathError(this.to.namespace, path);
    if (isEphemeral(there)) throw ephemeralConflictError(this.to.namespace, path);
    return { path, directory, here, there };
  }

  private async requireAllRights(jobs: readonly CopyJob[]): Promise<void> {
    const restricted = jobs.find(({ here }) => isRestricted(here.acl, this.identities));
    if (!restricted) return;
    const enforcing = await this.listEnforcing();
    if (enforcing.length > 0) throw restrictedAclError(this.from.namespace, restricted.path, enforcing);
  }

  private async copyBatch(jobs: readonly CopyJob[]): Promise<void> {
    const sameSize = jobs.filter(({ here, there }) => there?.stat.dataLength === here.stat.dataLength);
    const [data, found] = await Promise.all([
      this.from.readData(jobs.map(({ path }) => path)),
      this.to.readData(sameSize.map(({ path }) => path)),
    ]);
    const before = new Map(sameSize.map(({ path }, index) => [path, found[index]]));
    const operations: MultiOp[] = [];
    const acls: Promise<void>[] = [];
    for (const [index, job] of jobs.entries()) {
      const content = data[index];
      if (content === undefined) continue;
      const { path, here, there } = job;
      if (!there) {
        const acl = this.defersAcl(job) ? buildTemporaryAcl(here.acl, this.identities) : here.acl;
        operations.push({ kind: "create", path, data: content, acl });
        continue;
      }
      if (!isSameData(before.get(path), content)) {
        operations.push({ kind: "setData", path, data: content });
        this.counts.changed++;
      }
      if (!needsAcl(job)) continue;
      this.counts.aclsChanged++;
      if (!this.defersAcl(job)) acls.push(this.writer.setAcl(path, here.acl));
    }
    await Promise.all([this.writer.apply(operations), ...acls]);

    for (const [index, job] of jobs.entries()) {
      const wasDeleted = data[index] === undefined;
      if (!wasDeleted) this.finishZnode(job);
      this.markChildDone(job.directory);
    }
  }

  /** Whether the znode's ACL is set last, because it would keep us from creating or deleting the children. */
  private defersAcl({ here, there }: CopyJob): boolean {
    const hasOrHadChildren = countChildrenEverCreated(here.stat) > 0 || (there?.stat.numChildren ?? 0) > 0;
    return hasOrHadChildren && !canManageChildren(here.acl, this.identities);
  }

  /** Records that the znode exists on the target, so that its children can be copied. */
  private finishZnode(job: CopyJob): void {
    const { path, directory, here, there } = job;
    this.counts.znodes++;
    this.meter.znodes++;
    this.counts.bytes += here.stat.dataLength;
    this.meter.bytes += here.stat.dataLength;
    if (!there) {
      this.counts.created++;
      if (directory.counter) directory.counter.there++;
    }
    const acl = this.defersAcl(job) && needsAcl(job) ? here.acl : undefined;
    const hasChildren = here.stat.numChildren > 0 || (there?.stat.numChildren ?? 0) > 0;
    if (hasChildren) {
      this.frontier.addDirectory({ path, size: here.stat.numChildren, fresh: !there, acl, pending: 0 });
      return;
    }
    const created = there ? countChildrenEverCreated(there.stat) : 0;
    this.queueCounterAdjustment(path, { wanted: countChildrenEverCreated(here.stat), there: created }, acl);
  }

  private markChildDone(directory: CopyDirectory): void {
    this.meter.tick();
    if (--directory.pending === 0) this.completeDirectory(directory);
  }

  private completeDirectory({ path, counter, acl }: CopyDirectory): void {
    if (counter) this.queueCounterAdjustment(path, counter, acl);
  }

  private queueCounterAdjustment(
    path: string,
    { wanted, there }: NonNullable<CopyDirectory["counter"]>,
    acl: readonly Acl[] | undefined,
  ): void {
    if (wanted < there && this.counts.ahead.length < MAX_EXAMPLES) this.counts.ahead.push(path);
    const pairs = Math.max(0, wanted - there);
    this.carrier.add({ path, pairs, acl });
  }

  private async removeExtras(paths: readonly string[]): Promise<void> {
    const removed = await removeSubtrees({ reader: this.to, writer: this.writer }, paths);
    this.counts.removed += removed;
  }

  private async handleExtraZnodes(
    parent: string,
    here: readonly string[],
    there: readonly string[],
  ): Promise<void> {
    const wanted = new Set(here);
    const names = this.to.selectVisited(parent, there, this.options);
    const extras = names.filter((name) => !wanted.has(name)).map((name) => joinChildPath(parent, name));
    if (extras.length === 0) return;
    if (this.options.removeExtras) return this.removeExtras(extras);
    const described = await this.to.readMetadata(extras);
    this.counts.extras += described.filter((metadata) => metadata?.stat.ephemeralOwner === 0n).length;
  }
}

function isEphemeral(metadata: ZnodeMetadata | undefined): boolean {
  return metadata !== undefined && metadata.stat.ephemeralOwner !== 0n;
}

function needsAcl({ here, there }: CopyJob): boolean {
  return !there || !isSameAcl(there.acl, here.acl);
}

function estimateJobBytes({ path, here, there }: CopyJob): number {
  return 128 + path.length + Math.max(here.stat.dataLength, there?.stat.dataLength ?? 0);
}
