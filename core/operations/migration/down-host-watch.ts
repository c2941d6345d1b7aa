/**
 * Watches the hosts that are down when an attempt of the unattended recovery begins.
 *
 * Once an attempt has found a host down, it does not dial that host again. But clients may be waiting for just that host. So if one
 * comes back, the recovery abandons the attempt, or cuts its delay short, and begins the next attempt with new connections.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { ask, askEach, selectUnconfirmed } from "../../engine/ask";
import { MigrationError } from "../../engine/errors";
import { pingScript } from "../../host/reachable";
import type { MigrationArgs } from "../../migration/inputs/args";
import { withMigrationRuntime } from "../../migration/session/open";

const POLL_MS = 2_000;

export class DownHostWatch {
  private readonly stopped = new AbortController();

  /** Resolves, with the names of all watched hosts, once one of them is back. Stays pending if no host was down. */
  private readonly hostCameBack: Promise<readonly string[]>;

  /** @param showWaiting is called with the hosts that are down, if there are any */
  constructor(
    private readonly args: MigrationArgs,
    showWaiting: (hosts: readonly string[]) => void,
  ) {
    this.hostCameBack = this.pollUntilHostIsBack(showWaiting);
    // `stop` rejects the promise when nothing awaits it any more, which must not count as an unhandled rejection.
    this.hostCameBack.catch(() => undefined);
  }

  /**
   * Awaits the attempt. The caller ends an abandoned attempt by closing its session.
   * @throws MigrationError `recovery-host-returned` if a host comes back first
   */
  abandonIfHostComesBack<Result>(attempt: Promise<Result>): Promise<Result> {
    const abandonment = this.hostCameBack.then((hosts) => Promise.reject(createHostReturnedError(hosts)));
    return Promise.race([attempt, abandonment]);
  }

  /** Sleeps for `maxMs`, or until a host comes back. */
  async sleepUntilHostComesBack(maxMs: number): Promise<void> {
    const delay = sleep(maxMs, undefined, { signal: this.stopped.signal });
    // With `ask`, a failure of the polling only ends the sleep.
    await ask(Promise.race([delay, this.hostCameBack]));
  }

  stop(): void {
    this.stopped.abort();
  }

  private async pollUntilHostIsBack(showWaiting: (hosts: readonly string[]) => void): Promise<string[]> {
    const { signal } = this.stopped;
    const downHosts = await listUnreachable(this.args);
    if (downHosts.length === 0) return new Promise(() => undefined);
    signal.throwIfAborted();
    showWaiting(downHosts);
    for (;;) {
      await sleep(POLL_MS, undefined, { signal });
      const stillDown = await listUnreachable(this.args, downHosts);
      if (stillDown.length < downHosts.length) return downHosts;
    }
  }
}

/**
 * Pings hosts over new connections.
 * @param names the hosts to ping, by default all of the migration's
 */
function listUnreachable(args: MigrationArgs, names?: readonly string[]): Promise<string[]> {
  return withMigrationRuntime(args, async (runtime) => {
    const ping = (name: string) => runtime.host(name).query(pingScript, {});
    return selectUnconfirmed(await askEach(names ?? runtime.hostNames, ping));
  });
}

function createHostReturnedError(watchedHosts: readonly string[]): MigrationError {
  return new MigrationError(
    "recovery-host-returned",
    `one of ${watchedHosts.join(", ")} is reachable again, so the recovery has to start over.`,
  );
}
