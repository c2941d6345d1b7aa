/**
 * Keeps a wrong sudo password from locking the account. By default, `pam_faillock` locks it after three failures within 15
 * minutes. `password-trial.ts` decides which host tries the password first. On each host, there are two rules:
 *
 * 1. Commands start one at a time until sudo has started one, and again after each rejection.
 * 2. After a rejection the password is withheld, and commands fail without trying it:
 *
 * | the password                             | is withheld for                                           |
 * | ---------------------------------------- | --------------------------------------------------------- |
 * | has never worked                         | ever                                                      |
 * | has worked, and is rejected once         | 10 s, because a directory service may have had an outage  |
 * | has worked, and is rejected repeatedly   | 15 minutes                                                |
 */

const FIRST_WITHHOLD_MS = 10_000;
const LATER_WITHHOLD_MS = 15 * 60_000;

export class LockoutGuard {
  private mayStartConcurrently = false;
  /** Settles when all queued attempts have ended. */
  private queue: Promise<unknown> = Promise.resolve();

  private hasPasswordEverWorked = false;
  private rejectionsSinceItWorked = 0;
  /** In terms of `performance.now()`. */
  private withheldUntil = 0;

  /** Runs an attempt to start a command, at once or after the earlier attempts. */
  schedule<Result>(attempt: () => Promise<Result>): Promise<Result> {
    if (this.mayStartConcurrently) return attempt();
    const result = this.queue.then(attempt);
    this.queue = result.catch(() => undefined);
    return result;
  }

  isPasswordWithheld(): boolean {
    return performance.now() < this.withheldUntil;
  }

  /** A start proves that the password works only if sudo has asked for it. */
  recordStart({ usedPassword }: { readonly usedPassword: boolean }): void {
    this.mayStartConcurrently = true;
    this.withheldUntil = 0;
    if (!usedPassword) return;
    this.hasPasswordEverWorked = true;
    this.rejectionsSinceItWorked = 0;
  }

  recordRejection(): void {
    // Commands that were started together fail together, and count once.
    if (this.isPasswordWithheld()) return;
    this.mayStartConcurrently = false;
    this.rejectionsSinceItWorked++;
    this.withheldUntil = performance.now() + this.getWithholdMs();
  }

  private getWithholdMs(): number {
    if (!this.hasPasswordEverWorked) return Infinity;
    return this.rejectionsSinceItWorked === 1 ? FIRST_WITHHOLD_MS : LATER_WITHHOLD_MS;
  }
}
