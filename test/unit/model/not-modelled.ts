/** The product has asked a fake for something that the fake does not know. Guessing an answer could hide a bug. */
export class NotModelled extends Error {
  /**
   * The instances that no test has reported yet. The product may catch this error and mistake it for a host failure.
   */
  static readonly unreported: NotModelled[] = [];

  /** @param where the function or table in test/unit/model/ that needs an addition */
  constructor(what: string, where: string) {
    super(`The model does not know ${what}\nAdd it to ${where} (test/unit/model/).`);
    NotModelled.unreported.push(this);
  }
}
