/** Returns the error that a promise rejects with, and fails the test if the promise resolves. */
export async function captureRejection(work: Promise<unknown>): Promise<Error> {
  return work.then(
    () => Promise.reject(new Error("it did not reject")),
    (error: Error) => error,
  );
}
