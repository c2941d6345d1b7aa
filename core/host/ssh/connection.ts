/**
 * The SSH connection to a host. It is opened at the first call. If it is lost, the next call opens it again.
 *
 * A call that was running when the connection was lost fails. It is never repeated here, because many commands must not
 * run twice.
 *
 * If a host cannot be reached, calls to it fail at once for a while. Otherwise a rollback, which writes dozens of
 * journal entries, would wait for the dead host at each of them. After that time, and in later operations of this
 * process, we try to connect only once.
 */
import { HostUnreachable } from "../../engine/errors";
import type { Connection } from "../contract";
import { dial, type DialContext } from "./dial";
import { Link } from "./link";
import { leave, take } from "./spare";

const GIVEN_UP_MS = 30_000;

/** Addresses whose latest connection attempt from this process failed. */
const unreachable = new Set<string>();

export class HostConnection {
  private givenUp: { readonly error: HostUnreachable; readonly at: number } | undefined;
  private link: Promise<Link> | undefined;
  private readonly closing = new AbortController();

  constructor(
    readonly name: string,
    private readonly connection: Connection,
    private readonly options: Pick<DialContext, "where" | "deadAfterMs">,
  ) {}

  /** The user who logs in. */
  get user(): string {
    return this.connection.user ?? "root";
  }

  /**
   * The open connection, shared by all callers. Connecting has its own time limit (`dialErrorLimit` times
   * `perDialTimeout`), so a call's deadline starts only when this has resolved.
   */
  open(): Promise<Link> {
    if (this.closing.signal.aborted) {
      return Promise.reject(
        new HostUnreachable(this.name, {
          code: "ssh-closed",
          reason: "the access was closed",
          fix: "Open it again.",
        }),
      );
    }
    if (this.givenUp && performance.now() - this.givenUp.at < GIVEN_UP_MS)
      return Promise.reject(this.givenUp.error);
    if (!this.link) {
      const spare = take(this.key);
      const link = spare ? Promise.resolve(spare) : this.dial();
      const forget = () => {
        if (this.link === link) this.link = undefined;
      };
      link.then((opened) => opened.lost.addEventListener("abort", forget), forget);
      this.link = link;
    }
    return this.link;
  }

  /** @param keepInPool keeps the connection open for the next operation, see connection-pool.ts */
  async close(keepInPool = false): Promise<void> {
    this.closing.abort();
    const link = await this.link?.catch(() => undefined);
    if (link && !link.lost.aborted) await (keepInPool ? leave(this.key, link) : link.close());
  }

  private get key(): string {
    return JSON.stringify([this.name, this.connection, this.options.deadAfterMs]);
  }

  private async dial(): Promise<Link> {
    const { name } = this;
    const { host, port = 22 } = this.connection;
    const place = `${host}:${port}`;
    const connection = unreachable.has(place) ? { ...this.connection, dialErrorLimit: 1 } : this.connection;
    try {
      const dialled = await dial(connection, { ...this.options, name, signal: this.closing.signal });
      this.givenUp = undefined;
      unreachable.delete(place);
      return new Link(dialled, name);
    } catch (error) {
      if (error instanceof HostUnreachable && !this.closing.signal.aborted) {
        this.givenUp = { error, at: performance.now() };
        unreachable.add(place);
      }
      throw error;
    }
  }
}
