/**
 * The known znodes of a tree that are still to be visited, and the workers that visit them.
 *
 * The walk is depth first. What was found last is visited first, and a directory is listed only when there are not
 * enough znodes left to fill a batch. So the frontier only holds the lists of a few directories, whatever the size of
 * the tree. A breadth-first walk would hold a whole level of the tree.
 */
import { joinChildPath } from "./namespace";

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
   * Runs a batch of deferred work, or returns undefined if no batch is ready. With `full`, only a full batch is run.
   */
  runDeferredBatch?(full: boolean): Promise<void> | undefined;
}

export interface WalkOptions {
  /** The number of znodes per visit. */
  readonly batch: number;
  /** The number of concurrent visits. */
  readonly workers: number;
}

export class Frontier<D extends Directory> {
  private readonly groups: ChildGroup<D>[] = [];
  private readonly directories: D[] = [];
  private ready = 0;
  private failure: { readonly error: unknown } | undefined;
  private busy = 0;
  private readonly idle: (() => void)[] = [];

  constructor(private readonly options: WalkOptions) {}

  addChildren(directory: D, names: string[]): void {
    if (names.length === 0) return;
    this.groups.push({ directory, names });
    this.ready += names.length;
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
      const visit = this.startNextTask(visitor);
      if (!visit && this.busy === 0) break;
      if (!visit) {
        await new Promise<void>((resolve) => this.idle.push(resolve));
        continue;
      }
      this.busy++;
      try {
        await visit;
      } catch (error) {
        this.failure ??= { error };
      }
      this.busy--;
      this.wakeIdleWorkers();
    }
    this.wakeIdleWorkers();
  }

  private startNextTask(visitor: TreeVisitor<D>): Promise<void> | undefined {
    const { batch } = this.options;
    const deferred = visitor.runDeferredBatch?.(true);
    if (deferred) return deferred;
    if (this.ready < batch && this.directories.length > 0) return visitor.list(this.takeDirectories());
    if (this.ready > 0) return visitor.visit(this.takeZnodes());
    return visitor.runDeferredBatch?.(false);
  }

  /** Takes as many directories as are expected to fill a batch, and at least one. */
  private takeDirectories(): D[] {
    const taken: D[] = [];
    for (let size = this.ready; size < this.options.batch;) {
      const directory = this.directories.pop();
      if (!directory) break;
      taken.push(directory);
      size += Math.max(1, directory.size);
    }
    return taken;
  }

  private takeZnodes(): Child<D>[] {
    const taken: Child<D>[] = [];
    for (let left = this.options.batch; left > 0;) {
      const group = this.groups.at(-1);
      if (!group) break;
      const { directory } = group;
      const names = group.names.splice(-left);
      if (group.names.length === 0) this.groups.pop();
      for (const name of names) taken.push({ directory, path: joinChildPath(directory.path, name) });
      left -= names.length;
      this.ready -= names.length;
    }
    return taken;
  }

  private wakeIdleWorkers(): void {
    for (const resolve of this.idle.splice(0)) resolve();
  }
}
