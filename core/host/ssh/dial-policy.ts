/**
 * Decides, from earlier logins, whether a host is dialled at all and how many attempts it gets. A dead host must not cost a
 * timeout at each call, because a rollback writes dozens of journal entries. But a host that a run needs in the middle of a
 * write pause deserves more than one attempt.
 *
 * Earlier logins are remembered in three scopes:
 *
 * | scope                              | remembers                      | effect                                            |
 * | ---------------------------------- | ------------------------------ | ------------------------------------------------- |
 * | one `HostConnection`               | its last failure               | its calls fail at once for 30 s                   |
 * | one observation, or `status`       | the hosts that did not answer  | new connections to them also fail at once for 30 s |
 * | this process                       | each address's last outcome    | sets the number of attempts                       |
 *
 * The second scope is `dialUnlessSilent`. It is needed because a preview opens the same host many times.
 */
import { runActivity } from "../../engine/activity";
import { HostUnreachable } from "../../engine/errors";
import { dialUnlessSilent } from "../../engine/observation";
import type { SshTransport } from "./transport";

const FAIL_AT_ONCE_MS = 30_000;
const DEFAULT_RECONNECT_ATTEMPTS = 10;

const lastOutcomesByAddress = new Map<string, "succeeded" | "failed">();

interface DialPolicyOptions {
  /** `HOST:PORT` */
  readonly address: string;
  /** The number of attempts that the user has configured, if any. */
  readonly dialErrorLimit: number | undefined;
  /** The attempts for a host that has answered this process before. @default 10 */
  readonly reconnectAttempts: number | undefined;
  /** Aborted when we close the connection. A login that fails after that says nothing about the host. */
  readonly closed: AbortSignal;
}

/** The policy of one `HostConnection`. */
export class DialPolicy {
  private lastFailure: { readonly error: HostUnreachable; readonly at: number } | undefined;

  constructor(private readonly options: DialPolicyOptions) {}

  /** Returns the error with which calls must fail at once, if there is one. */
  findRecentFailure(): HostUnreachable | undefined {
    const { lastFailure } = this;
    const isRecent = lastFailure && performance.now() - lastFailure.at < FAIL_AT_ONCE_MS;
    return isRecent ? lastFailure.error : undefined;
  }

  /**
   * Logs in with the right number of attempts, and remembers the outcome.
   * @param loginKey is equal for all logins that would fail alike
   */
  async dial(loginKey: string, logIn: (attempts: number) => Promise<SshTransport>): Promise<SshTransport> {
    const { address, closed } = this.options;
    const attempts = this.chooseAttempts();
    try {
      const transport = await dialUnlessSilent(loginKey, () =>
        runActivity("logging in", () => logIn(attempts), address),
      );
      this.lastFailure = undefined;
      lastOutcomesByAddress.set(address, "succeeded");
      return transport;
    } catch (error) {
      if (error instanceof HostUnreachable && !closed.aborted) {
        this.lastFailure = { error, at: performance.now() };
        lastOutcomesByAddress.set(address, "failed");
      }
      throw error;
    }
  }

  private chooseAttempts(): number {
    const { address, dialErrorLimit, reconnectAttempts = DEFAULT_RECONNECT_ATTEMPTS } = this.options;
    switch (lastOutcomesByAddress.get(address)) {
      // The host is probably still down, so even the user's setting is overridden.
      case "failed":
        return 1;
      case "succeeded":
        return dialErrorLimit ?? reconnectAttempts;
      // A host that was never dialled gets one attempt by default, so that a silent host is reported within seconds.
      case undefined:
        return dialErrorLimit ?? 1;
    }
  }
}
