/** Runs a generator to completion, discards what it yields, and returns its result. */
export async function drainGenerator<T>(walk: AsyncGenerator<unknown, T, void>): Promise<T> {
  for (;;) {
    const step = await walk.next();
    if (step.done) return step.value;
  }
}
