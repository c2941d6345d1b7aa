/** The product has asked a fake for something that the fake does not know. Guessing an answer could hide a bug. */
export class NotModelled extends Error {
  /** Every instance that nobody has reported yet. The product may catch one, and take it for a failure of the host. */
  static readonly unreported: NotModelled[] = [];

  /** @param where the function or table in test/unit/model/ that needs an addition */
  constructor(what: string, where: string) {
    super(`The model does not know ${what}\nAdd it to ${where} (test/unit/model/).`);
    NotModelled.unreported.push(this);
  }
}
