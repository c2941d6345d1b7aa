/**
 * Walks a tree with several concurrent workers. The *frontier* holds what is known and still to be done: znodes to visit,
 * and directories (znodes with children) to list. A visitor, such as the copy or the survey, does each task and adds what
 * it finds.
 *
 * The walk is depth first. What was found last is visited first, and a directory is listed only when there are not
 * enough znodes left to fill a batch. So the frontier only holds the lists of a few directories, whatever the size of
 * the tree. A breadth-first walk would hold a whole level of the tree.
 */
import { joinChildPath } from "./namespace";
import { createHeartbeatMeter } from "./progress";

export interface Directory {
  /** The path without a chroot, which is the same on both sides. `""` is the parent of the root. */
  readonly path: string;
  /** The expected number of children. */
  readonly size: number;
}

/** A znode to visit. */
export interface Child<D> {
  readonly directory: D;
  readonly path: string;
}

interface ChildGroup<D> {
  readonly directory: D;
  readonly names: string[];
}

/** The tasks of the workers: visiting znodes, listing directories, and running deferred work. */
export interface TreeVisitor<D extends Directory> {
  /** Handles znodes whose parents have already been handled, and adds each znode that has children to the frontier. */
  visit(children: readonly Child<D>[]): Promise<void>;
  /** Lists directories and adds their children to the frontier. */
  list(directories: readonly D[]): Promise<void>;
  /**
   * Runs a batch of work that the visitor has put off, or returns undefined if no batch is ready. A full batch has
   * priority over the walk, and a partial one runs only when there is nothing else to do.
   */
  runDeferredBatch?(options: { readonly onlyIfFull: boolean }): Promise<void> | undefined;
}

export interface WalkOptions {
  /** The number of znodes per visit. */
  readonly batch: number;
  /** The number of concurrent visits. */
  readonly workers: number;
}

export class Frontier<D extends Directory> {
  /** The znodes to visit, by parent. */
  private readonly groups: ChildGroup<D>[] = [];
  /** The directories to list. */
  private readonly directories: D[] = [];
  /** The number of names in all {@link groups}. */
  private queuedZnodes = 0;
  private failure: { readonly error: unknown } | undefined;
  private busyWorkers = 0;
  private readonly meter = createHeartbeatMeter();
  /** For each worker that waits for a task, the function that wakes it. */
  private readonly idleWorkers: (() => void)[] = [];

  constructor(private readonly options: WalkOptions) {}

  addChildren(directory: D, names: string[]): void {
    if (names.length === 0) return;
    this.groups.push({ directory, names });
    this.queuedZnodes += names.length;
  }

  addDirectory(directory: D): void {
    this.directories.push(directory);
  }

  /**
   * Visits everything in the frontier, and everything that is added meanwhile. Rejects with the first failure, once all
   * workers have stopped.
   */
  async walk(visitor: TreeVisitor<D>): Promise<void> {
    await Promise.all(Array.from({ length: this.options.workers }, () => this.runWorker(visitor)));
    if (this.failure) throw this.failure.error;
  }

  private async runWorker(visitor: TreeVisitor<D>): Promise<void> {
    while (!this.failure) {
      const task = this.startNextTask(visitor);
      if (!task) {
        // Only a running task can add more work.
        if (this.busyWorkers === 0) break;
        await new Promise<void>((resolve) => this.idleWorkers.push(resolve));
        continue;
      }
      this.busyWorkers++;
      try {
        await task;
      } catch (error) {
        this.failure ??= { error };
      }
      this.busyWorkers--;
      this.wakeIdleWorkers();
    }
    // The walk is over, so let the idle workers see that and end too.
    this.wakeIdleWorkers();
  }

  private startNextTask(visitor: TreeVisitor<D>): Promise<void> | undefined {
    const { batch } = this.options;
    const deferred = visitor.runDeferredBatch?.({ onlyIfFull: true });
    if (deferred) return deferred;
    if (this.queuedZnodes < batch && this.directories.length > 0) return visitor.list(this.takeDirectories());
    if (this.queuedZnodes > 0) return visitor.visit(this.takeZnodes());
    return visitor.runDeferredBatch?.({ onlyIfFull: false });
  }

  /** Takes as many directories as are expected to fill a batch, and at least one. */
  private takeDirectories(): D[] {
    const taken: D[] = [];
    let expectedZnodes = this.queuedZnodes;
    while (expectedZnodes < this.options.batch) {
      const directory = this.directories.pop();
      if (!directory) break;
      taken.push(directory);
      expectedZnodes += Math.max(1, directory.size);
    }
    return taken;
  }

  /** Takes up to one batch of znodes, from the groups that were added last. */
  private takeZnodes(): Child<D>[] {
    const taken: Child<D>[] = [];
    while (taken.length < this.options.batch) {
      const group = this.groups.at(-1);
      if (!group) break;
      const { directory } = group;
      const room = this.options.batch - taken.length;
      const names = group.names.splice(-room);
      if (group.names.length === 0) this.groups.pop();
      for (const name of names) taken.push({ directory, path: joinChildPath(directory.path, name) });
      this.queuedZnodes -= names.length;
    }
    this.meter.znodes += taken.length;
    this.meter.tick();
    return taken;
  }

  private wakeIdleWorkers(): void {
    for (const resolve of this.idleWorkers.splice(0)) resolve();
  }
}
