/**
 * Does the work of a tree copy, whose steps `copy.ts` lists. The walk (`frontier.ts`) takes batches from its queue, and calls
 * `visit` and `list` by turns. One znode goes through these stages:
 *
 * 1. `visit` makes the znode on the target equal to that on the source, and tells its parent that this child is done.
 * 2. If the znode is a *directory*, which means that it has children, `list` finds them and queues them for stage 1.
 * 3. Once all its children have passed stage 1, `finishZnode` queues two last writes, which `runDeferredBatch` sends:
 *    - Its sequence counter, the number of children ever created, is raised to the source's.
 *    - Its ACL is set, if that was *deferred* because it would have kept us from creating the children.
 *
 * A `CopyDirectory` counts the children of one directory, and triggers stage 3. A directory that this run created is empty on the
 * target, so a first copy reads nothing there.
 */
import type { Acl } from "../protocol/client";
import { hasMaskedDigest, isRestricted } from "./acl";
import { writeBatch, type CopyAccess } from "./copy-batch";
import { NO_COUNTS, type CopyCounts } from "./copy-counts";
import {
  CopyDirectory,
  getSequenceCounters,
  type ChildOutcome,
  type SequenceCounters,
} from "./copy-directory";
import { estimateJobBytes, planAcl, type CopyJob } from "./copy-job";
import { ExtraZnodes } from "./extra-znodes";
import { Frontier, type Child, type TreeVisitor } from "./frontier";
import { isReservedPath } from "./namespace";
import { WALK_OPTIONS, type CopyOptions } from "./options";
import { ProgressMeter } from "./progress";
import { isEphemeral, type ChildListing, type ZnodeMetadata } from "./read";
import { checkTemporaryNameIsFree, CounterAdvancer } from "./sequence-counters";
import { BATCH_LIMITS, splitIntoBatches } from "./write";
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

interface VisitorAccess extends CopyAccess {
  /** Returns the names of the sides that apply ACLs to our sessions. */
  readonly listSidesEnforcingAcls: () => Promise<readonly string[]>;
}

const MAX_LISTED_AHEAD_PATHS = 100;

export class CopyVisitor implements TreeVisitor<CopyDirectory> {
  readonly frontier = new Frontier<CopyDirectory>(WALK_OPTIONS);
  readonly statistics: CopyCounts = { ...NO_COUNTS, ahead: [] };
  readonly meter: ProgressMeter;
  readonly counterAdvancer: CounterAdvancer;
  private readonly extras: ExtraZnodes;

  constructor(
    private readonly access: VisitorAccess,
    private readonly options: CopyOptions,
    private readonly rootsWithReceipts: readonly string[],
  ) {
    this.extras = new ExtraZnodes(access, options, this.statistics);
    this.meter = new ProgressMeter(options.progress);
    this.counterAdvancer = new CounterAdvancer(access.writer);
  }

  async visit(children: readonly Child<CopyDirectory>[]): Promise<void> {
    const znodes = await this.readBothSides(children);
    const replaced = znodes.filter(({ source, target }) => target && isEphemeral(source));
    await this.extras.handleReplacedByEphemerals(replaced.map(({ path }) => path));

    const jobs: CopyJob[] = [];
    for (const znode of znodes) {
      const { source } = znode;
      if (source && !isEphemeral(source)) jobs.push(this.createJob(znode, source));
      else this.skipZnode(znode);
    }
    if (!this.options.allowsRestricted) await this.requireNoRestrictedAcl(jobs);
    for (const batch of splitIntoBatches(jobs, BATCH_LIMITS, estimateJobBytes)) await this.copyBatch(batch);
  }

  async list(directories: readonly CopyDirectory[]): Promise<void> {
    const paths = directories.map(({ path }) => path);
    const existingPaths = directories.filter(({ isNew }) => !isNew).map(({ path }) => path);
    const [sourceListings, targetListings] = await Promise.all([
      this.access.sourceReader.listChildrenByPath(paths),
      this.access.targetReader.listChildrenByPath(existingPaths),
    ]);
    for (const directory of directories) {
      const source = sourceListings.get(directory.path);
      const target = targetListings.get(directory.path);
      if (target) await this.extras.handleChildren(directory.path, source?.children ?? [], target.children);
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
      this.access.sourceReader.readMetadata(paths),
      this.access.targetReader.readMetadata(possiblyExistingPaths),
    ]);
    return children.map((child) => ({
      ...child,
      source: sourceZnodes.get(child.path),
      target: targetZnodes.get(child.path),
    }));
  }

  /** @throws TreeStoppedError if the znode cannot be copied */
  private createJob({ path, directory, target }: VisitedZnode, source: ZnodeMetadata): CopyJob {
    const { sourceReader, targetReader, identities } = this.access;
    if (hasMaskedDigest(source.acl)) throw maskedAclError(sourceReader.namespace, path);
    if (isReservedPath(targetReader.namespace, path)) throw reservedPathError(targetReader.namespace, path);
    if (isEphemeral(target)) throw ephemeralConflictError(targetReader.namespace, path);
    return { path, directory, source, target, aclPlan: planAcl(source, target, identities) };
  }

  /** For a znode that is ephemeral on the source, or has been deleted there. */
  private skipZnode({ directory, source }: VisitedZnode): void {
    if (isEphemeral(source)) this.statistics.ephemerals++;
    this.reportToParent(directory, "skipped");
  }

  /** Stops at an ACL that would keep a later copy, or a rollback, from changing the znode (`rights.ts`). */
  private async requireNoRestrictedAcl(jobs: readonly CopyJob[]): Promise<void> {
    const restricted = jobs.find(
      ({ source }) => !source.isLent && isRestricted(source.acl, this.access.identities),
    );
    if (!restricted) return;
    const enforcing = await this.access.listSidesEnforcingAcls();
    if (enforcing.length > 0)
      throw restrictedAclError(this.access.sourceReader.namespace, restricted.path, enforcing);
  }

  private async copyBatch(jobs: readonly CopyJob[]): Promise<void> {
    const { vanished, changedCount } = await writeBatch(this.access, jobs);
    this.statistics.changed += changedCount;
    for (const job of jobs) {
      if (vanished.has(job)) this.reportToParent(job.directory, "skipped");
      else this.recordCopied(job);
    }
  }

  private recordCopied(job: CopyJob): void {
    this.recordStatistics(job);
    this.descend(job);
    this.reportToParent(job.directory, job.target ? "existed" : "created");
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
    // The directory for receipts is the first child of a root that this copy has created.
    const addedChildren = !target && this.rootsWithReceipts.includes(path) ? 1 : 0;
    const onComplete = (sequence: SequenceCounters) =>
      this.finishZnode(path, { ...sequence, target: sequence.target + addedChildren }, deferredAcl);
    const hasChildren = source.stat.numChildren > 0 || (target?.stat.numChildren ?? 0) > 0;
    if (!hasChildren) return onComplete(getSequenceCounters(source, target));

    const size = source.stat.numChildren;
    this.frontier.addDirectory(new CopyDirectory({ path, size, isNew: !target, onComplete }));
  }

  /** Ends stage 1 of a znode. If that znode is the last child of its parent, this triggers the parent's stage 3. */
  private reportToParent(parent: CopyDirectory, outcome: ChildOutcome): void {
    this.meter.tick();
    parent.markChildDone(outcome);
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
    const names = this.access.sourceReader.selectVisited(directory.path, source.children, this.options);
    checkTemporaryNameIsFree(directory.path, names);
    directory.markListed(names.length, getSequenceCounters(source, target));
    this.frontier.addChildren(directory, names);
  }
}
