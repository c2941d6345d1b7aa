/**
 * Handles the *extras* of a tree copy: the znodes that only the target has. With the option `removeExtras` they are removed, with
 * their subtrees. `copy-visitor.ts` comes across them in two ways, and each has a method here.
 */
import type { CopyAccess } from "./copy-batch";
import type { CopyCounts } from "./copy-counts";
import { joinChildPath } from "./namespace";
import type { CopyOptions } from "./options";
import { isPersistent } from "./read";
import { removeSubtrees } from "./remove";

export class ExtraZnodes {
  /** @param statistics its fields `removed` and `extras` are updated */
  constructor(
    private readonly access: CopyAccess,
    private readonly options: CopyOptions,
    private readonly statistics: CopyCounts,
  ) {}

  /** Removes or counts the children of a directory that the source does not list. */
  async handleChildren(
    parent: string,
    sourceChildren: readonly string[],
    targetChildren: readonly string[],
  ): Promise<void> {
    const { targetReader } = this.access;
    const sourceNames = new Set(sourceChildren);
    const targetNames = targetReader.selectVisited(parent, targetChildren, this.options);
    const extras = targetNames
      .filter((name) => !sourceNames.has(name))
      .map((name) => joinChildPath(parent, name));
    if (extras.length === 0) return;
    if (this.options.removeExtras) return this.remove(extras);
    const znodes = await targetReader.readMetadata(extras);
    this.statistics.extras += [...znodes.values()].filter(isPersistent).length;
  }

  /**
   * Handles znodes of the target whose paths hold an ephemeral on the source, which has replaced them since an earlier copy.
   * Ephemerals are not copied. If these znodes stay, they are not counted as extras, because the source has their paths too.
   */
  async handleReplacedByEphemerals(paths: readonly string[]): Promise<void> {
    if (this.options.removeExtras && paths.length > 0) await this.remove(paths);
  }

  private async remove(paths: readonly string[]): Promise<void> {
    const { targetReader, writer, isReplaceable } = this.access;
    const removed = await removeSubtrees({ reader: targetReader, writer }, paths, isReplaceable);
    this.statistics.removed += removed;
  }
}
