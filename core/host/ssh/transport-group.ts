/**
 * The SSH connections behind one `SshLink`. Normally there is only the first. But hardening guides lower sshd's MaxSessions to
 * 2 or 3, and a move needs more programs at a time than that, so the link may add connections by logging in again.
 */
import { ChannelRefused, type SshTransport, type StartedProgram } from "./transport";

export class TransportGroup {
  private readonly additional: SshTransport[] = [];
  /** Only one login runs at a time. None follows a failed login, because the host may ban the operator for repeated failures. */
  private nextLogin: "possible" | "running" | "failed" = "possible";
  private isDestroyed = false;

  /**
   * @param logInAgain opens another connection like `first`
   * @param onClose is called whenever one of the connections ends
   */
  constructor(
    readonly first: SshTransport,
    private readonly logInAgain: () => Promise<SshTransport>,
    private readonly onClose: (failure: string | undefined) => void,
  ) {
    first.onClose(onClose);
  }

  get size(): number {
    return 1 + this.additional.length;
  }

  /** Tries the connections from the newest to the first, until one does not refuse the program. */
  async exec(command: string): Promise<StartedProgram> {
    for (const transport of this.additional.toReversed()) {
      try {
        return await transport.exec(command);
      } catch (error) {
        if (!(error instanceof ChannelRefused)) throw error;
      }
    }
    return this.first.exec(command);
  }

  /** Adds a connection if another login is possible now. Never rejects. */
  async tryToGrow(): Promise<void> {
    if (this.nextLogin !== "possible") return;
    this.nextLogin = "running";
    const transport = await this.logInAgain().catch(() => undefined);
    this.nextLogin = transport ? "possible" : "failed";
    if (!transport) return;
    if (this.isDestroyed) return transport.destroy();
    this.additional.push(transport);
    transport.onClose(this.onClose);
  }

  destroy(): void {
    this.isDestroyed = true;
    for (const transport of [this.first, ...this.additional]) transport.destroy();
  }
}
