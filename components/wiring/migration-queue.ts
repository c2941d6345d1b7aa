/**
 * Makes the migrations of one stack run one after the other, in the order in which the program constructs them. The
 * provider runs one operation at a time, so a second move could otherwise begin while the consumers of the first are
 * still paused.
 */
import * as pulumi from "./sdk";

export interface QueuePlace {
  /** Resolves when the previous migration has left the queue. Undefined for the first migration. */
  readonly previousFinished: Promise<void> | undefined;
  /** Lets the next migration be registered. */
  readonly leave: () => void;
}

/** The end of each stack's queue. The Automation API runs the programs of several stacks in one process. */
const lastFinishedByStack = new WeakMap<object, Promise<void>>();
/** The key for resources that are constructed outside a stack. */
const NO_STACK = {};

export function joinMigrationQueue(): QueuePlace {
  const stack = pulumi.getStackResource() ?? NO_STACK;
  const previousFinished = lastFinishedByStack.get(stack);
  const { promise: finished, resolve: leave } = Promise.withResolvers<void>();
  lastFinishedByStack.set(stack, finished);
  return { previousFinished, leave };
}
