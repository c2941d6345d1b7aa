/** Runs a walk to its end without pausing. @returns the result of the walk */
export async function drain<T>(walk: AsyncGenerator<unknown, T, void>): Promise<T> {
  for (;;) {
    const step = await walk.next();
    if (step.done) return step.value;
  }
}
