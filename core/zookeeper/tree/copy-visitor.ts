/**
 * Does the work of a tree copy, whose steps `copy.ts` lists. The walk (`frontier.ts`) calls two methods by turns:
 * - `visit` makes a batch of znodes on the target equal to those on the source. `copy-job.ts` plans the writes.
 * - `list` finds the children of directories (znodes with children), and handles those that only the target has.
 *
 * A znode is _finished_ after its last child, which `copy-directory.ts` keeps track of. Two things are left until then,
 * and are queued in `sequence-counters.ts`:
 * - Its sequence counter, the number of children ever created, is raised to the source's.
 * - Its ACL is set, if that was _deferred_ because it would have kept us from creating the children.
 *
 * A directory that this run created is empty on the target, so a first copy reads nothing there.
 */
import type { Acl, MultiOp } from "../protocol/client";
import { hasMaskedDigest, isRestricted } from "./acl";
import { NO_COUNTS, type CopyCounts } from "./copy-counts";
import { CopyDirectory, getSequenceCounters, type SequenceCounters } from "./copy-directory";
import { estimateJobBytes, planAcl, planDataWrite, type CopyJob } from "./copy-job";
import { Frontier, type Child, type TreeVisitor } from "./frontier";
import { isReservedPath, joinChildPath, type Identity } from "./namespace";
import { WALK_OPTIONS, type CopyOptions } from "./options";
import { ProgressMeter } from "./progress";
import { isEphemeral, isPersistent, type ChildListing, type TreeReader, type ZnodeMetadata } from "./read";
import { removeSubtrees } from "./remove";
import { checkTemporaryNameIsFree, CounterAdvancer } from "./sequence-counters";
import { BATCH_LIMITS, splitIntoBatches, type TreeWriter } from "./write";
import {
  ephemeralConflictError,
  maskedAclError,
  reservedPathError,
  restrictedAclError,
} from "./znode-errors";

interface VisitedZnode extends Child<CopyDirectory> {
  /** The znode on the source. Absent if it was deleted after its parent was listed. */
  readonly source?: ZnodeMetadata;
  /** The znode on the target, if it exists there. */
  readonly target?: ZnodeMetadata;
}

interface CopyAccess {
  readonly sourceReader: TreeReader;
  readonly targetReader: TreeReader;
  readonly writer: TreeWriter;
  /** The identities of our sessions on the target, as ACLs name them. */
  readonly identities: readonly Identity[];
  /** Returns the names of the sides that apply ACLs to our sessions. */
  readonly listEnforcing: () => Promise<readonly string[]>;
}

const MAX_LISTED_AHEAD_PATHS = 100;

export class TreeCopy implements TreeVisitor<CopyDirectory> {
  readonly frontier = new Frontier<CopyDirectory>(WALK_OPTIONS);
  readonly statistics: CopyCounts = { ...NO_COUNTS, ahead: [] };
  readonly meter: ProgressMeter;
  readonly counterAdvancer: CounterAdvancer;

  private readonly sourceReader: TreeReader;
  private readonly targetReader: TreeReader;
  private readonly writer: TreeWriter;
  private readonly identities: readonly Identity[];
  private readonly listEnforcing: CopyAccess["listEnforcing"];

  constructor(
    { sourceReader, targetReader, writer, identities, listEnforcing }: CopyAccess,
    private readonly options: CopyOptions,
  ) {
    this.sourceReader = sourceReader;
    this.targetReader = targetReader;
    this.writer = writer;
    this.identities = identities;
    this.listEnforcing = listEnforcing;
    this.meter = new ProgressMeter(options.progress);
    this.counterAdvancer = new CounterAdvancer(writer);
  }

  async visit(children: readonly Child<CopyDirectory>[]): Promise<void> {
    const znodes = await this.readBothSides(children);
    // The source may have replaced a znode with an ephemeral since an earlier copy. Ephemerals are not copied, so the
    // target's znode is now one that only the target has.
    const replaced = znodes
      .filter(({ source, target }) => target && isEphemeral(source))
      .map(({ path }) => path);
    if (this.options.removeExtras && replaced.length > 0) await this.removeExtras(replaced);

    const jobs: CopyJob[] = [];
    for (const znode of znodes) {
      const { source } = znode;
      if (source && !isEphemeral(source)) jobs.push(this.createJob(znode, source));
      else this.skipZnode(znode);
    }
    if (!this.options.allowsRestricted) await this.requireAllRights(jobs);
    for (const batch of splitIntoBatches(jobs, BATCH_LIMITS, estimateJobBytes)) await this.copyBatch(batch);
  }

  async list(directories: readonly CopyDirectory[]): Promise<void> {
    const paths = directories.map(({ path }) => path);
    const existingPaths = directories.filter(({ isNew }) => !isNew).map(({ path }) => path);
    const [sourceListings, targetListings] = await Promise.all([
      this.sourceReader.listChildrenByPath(paths),
      this.targetReader.listChildrenByPath(existingPaths),
    ]);
    for (const directory of directories) {
      const source = sourceListings.get(directory.path);
      const target = targetListings.get(directory.path);
      if (target) await this.handleExtraZnodes(directory.path, source?.children ?? [], target.children);
      // A directory that was deleted on the source meanwhile is not finished: it has no counter or ACL left to copy.
      if (source) this.queueChildren(directory, source, target);
    }
  }

  runDeferredBatch(options: { readonly onlyIfFull: boolean }): Promise<void> | undefined {
    return this.counterAdvancer.runNextBatch(options);
  }

  private async readBothSides(children: readonly Child<CopyDirectory>[]): Promise<VisitedZnode[]> {
    const paths = children.map(({ path }) => path);
    const possiblyExistingPaths = children
      .filter(({ directory }) => !directory.isNew)
      .map(({ path }) => path);
    const [sourceZnodes, targetZnodes] = await Promise.all([
      this.sourceReader.readMetadata(paths),
      this.targetReader.readMetadata(possiblyExistingPaths),
    ]);
    return children.map((child) => ({
      ...child,
      source: sourceZnodes.get(child.path),
      target: targetZnodes.get(child.path),
    }));
  }

  /** @throws TreeStoppedError if the znode cannot be copied */
  private createJob({ path, directory, target }: VisitedZnode, source: ZnodeMetadata): CopyJob {
    if (hasMaskedDigest(source.acl)) throw maskedAclError(this.sourceReader.namespace, path);
    if (isReservedPath(this.targetReader.namespace, path))
      throw reservedPathError(this.targetReader.namespace, path);
    if (isEphemeral(target)) throw ephemeralConflictError(this.targetReader.namespace, path);
    return { path, directory, source, target, aclPlan: planAcl(source, target, this.identities) };
  }

  /** For a znode that is ephemeral on the source, or has been deleted there. */
  private skipZnode({ directory, source }: VisitedZnode): void {
    if (isEphemeral(source)) this.statistics.ephemerals++;
    this.markDone(directory);
  }

  /** Stops at an ACL that would keep a later copy, or a rollback, from changing the znode (`rights.ts`). */
  private async requireAllRights(jobs: readonly CopyJob[]): Promise<void> {
    const restricted = jobs.find(({ source }) => isRestricted(source.acl, this.identities));
    if (!restricted) return;
    const enforcing = await this.listEnforcing();
    if (enforcing.length > 0)
      throw restrictedAclError(this.sourceReader.namespace, restricted.path, enforcing);
  }

  private async copyBatch(jobs: readonly CopyJob[]): Promise<void> {
    // Data of another length differs anyway, so it is not read from the target.
    const sameSize = jobs.filter(({ source, target }) => target?.stat.dataLength === source.stat.dataLength);
    const [sourceData, targetData] = await Promise.all([
      this.sourceReader.readDataByPath(jobs.map(({ path }) => path)),
      this.targetReader.readDataByPath(sameSize.map(({ path }) => path)),
    ]);

    // A znode has no entry if it has been deleted on the source since its metadata was read.
    const operations: MultiOp[] = [];
    const aclWrites: Promise<void>[] = [];
    for (const job of jobs) {
      const { path } = job;
      const data = sourceData.get(path);
      if (data === undefined) continue;
      const operation = planDataWrite(job, { source: data, target: targetData.get(path) }, this.identities);
      if (operation) operations.push(operation);
      if (job.aclPlan === "setNow") aclWrites.push(this.writer.setAcl(path, job.source.acl));
    }
    await Promise.all([this.writer.apply(operations), ...aclWrites]);

    this.statistics.changed += operations.filter(({ kind }) => kind === "setData").length;
    for (const job of jobs) {
      const wasCopied = sourceData.get(job.path) !== undefined;
      if (wasCopied) {
        this.recordStatistics(job);
        if (!job.target) job.directory.markChildCreated();
        this.descend(job);
      }
      this.markDone(job.directory);
    }
  }

  private recordStatistics({ source, target, aclPlan }: CopyJob): void {
    this.statistics.znodes++;
    this.statistics.bytes += source.stat.dataLength;
    if (!target) this.statistics.created++;
    else if (aclPlan !== "keep") this.statistics.aclsChanged++;
    this.meter.znodes++;
    this.meter.bytes += source.stat.dataLength;
  }

  /** Queues a copied znode for listing. A znode without children on either side is finished at once. */
  private descend(job: CopyJob): void {
    const { path, source, target } = job;
    const deferredAcl = job.aclPlan === "deferred" ? source.acl : undefined;
    const hasChildren = source.stat.numChildren > 0 || (target?.stat.numChildren ?? 0) > 0;
    if (!hasChildren) return this.finishZnode(path, getSequenceCounters(source, target), deferredAcl);

    const onComplete = (sequence: SequenceCounters) => this.finishZnode(path, sequence, deferredAcl);
    const size = source.stat.numChildren;
    this.frontier.addDirectory(new CopyDirectory({ path, size, isNew: !target, onComplete }));
  }

  /** Reports that one child of the directory has been copied or skipped. */
  private markDone(parent: CopyDirectory): void {
    this.meter.tick();
    parent.markChildDone();
  }

  /** Queues the raising of the znode's sequence counter, followed by its deferred ACL. */
  private finishZnode(
    path: string,
    sequence: SequenceCounters,
    deferredAcl: readonly Acl[] | undefined,
  ): void {
    // A counter cannot be lowered, so a target that is ahead is only reported.
    const { ahead } = this.statistics;
    if (sequence.target > sequence.source && ahead.length < MAX_LISTED_AHEAD_PATHS) ahead.push(path);
    // Each pair of a create and a delete raises the counter by one.
    const pairs = Math.max(0, sequence.source - sequence.target);
    this.counterAdvancer.add({ path, pairs, acl: deferredAcl });
  }

  /** @param target undefined if this run has only just created the directory, or if the target no longer has it */
  private queueChildren(
    directory: CopyDirectory,
    source: ChildListing,
    target: ChildListing | undefined,
  ): void {
    const names = this.sourceReader.selectVisited(directory.path, source.children, this.options);
    checkTemporaryNameIsFree(directory.path, names);
    directory.markListed(names.length, getSequenceCounters(source, target));
    this.frontier.addChildren(directory, names);
  }

  private async removeExtras(paths: readonly string[]): Promise<void> {
    const removed = await removeSubtrees({ reader: this.targetReader, writer: this.writer }, paths);
    this.statistics.removed += removed;
  }

  /** Removes or counts the children that only the target has. */
  private async handleExtraZnodes(
    parent: string,
    sourceChildren: readonly string[],
    targetChildren: readonly string[],
  ): Promise<void> {
    const sourceNames = new Set(sourceChildren);
    const targetNames = this.targetReader.selectVisited(parent, targetChildren, this.options);
    const extras = targetNames
      .filter((name) => !sourceNames.has(name))
      .map((name) => joinChildPath(parent, name));
    if (extras.length === 0) return;
    if (this.options.removeExtras) return this.removeExtras(extras);
    const znodes = await this.targetReader.readMetadata(extras);
    this.statistics.extras += [...znodes.values()].filter(isPersistent).length;
  }
}
