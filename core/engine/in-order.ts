/**
 * Creates a queue that runs actions one at a time. Enqueuing returns the action's own result, and a failed action does
 * not block later actions.
 */
export function inOrder(): <T>(act: () => Promise<T>) => Promise<T> {
  let last: Promise<unknown> = Promise.resolve();
  return (act) => {
    const mine = last.then(act);
    last = mine.catch(() => undefined);
    return mine;
  };
}
