/**
 * Keeps a stage from waiting for hosts that have frozen or died, which SSH notices only after tens of seconds.
 *
 * The stage waits as long as any host that it waits for gives a sign of life, by ending a step or by answering a probe. So neither
 * a slow step nor a queue of logins makes a host silent. If more hosts are silent than the stage can do without, the fault is more
 * likely in the operator's network, and the stage goes on waiting.
 */
import { HostUnreachable } from "./errors";
import type { Step } from "./step";

/** The watch counts ticks and not time, so that a stall of this process is not taken for the hosts' silence. */
const TICK_MS = 250;
/** Most steps end sooner, and so cost no probe. */
const TICKS_BEFORE_PROBE = 2;
const TICKS_BEFORE_GIVING_UP = 9;

interface WatchOptions {
  /** Whether the step's host answers. */
  readonly probe: (step: Step) => Promise<boolean>;
  readonly canDoWithout: (steps: readonly Step[]) => boolean;
}

/** A host has given no sign of life while writers were waiting for it. */
export class HostSilent extends HostUnreachable {
  constructor(host: string) {
    super(host, {
      code: "host-silent",
      failureCause: "unreachable",
      reason: "it gave no sign of life for 2 s while writers were waiting",
      fix: "Bring it back, and run the same command again.",
    });
  }
}

export class SilenceWatch {
  private readonly running = new Map<Step, AbortController>();
  private readonly probedSteps = new Set<Step>();
  private quietTicks = 0;
  private timer: NodeJS.Timeout | undefined;

  constructor(private readonly options: WatchOptions) {}

  /**
   * @param work is told when it is abandoned, and may then fail or hang unnoticed
   * @throws HostSilent
   */
  async run<Result>(step: Step, work: (abandoned: AbortSignal) => Promise<Result>): Promise<Result> {
    const abandonment = new AbortController();
    const { signal } = abandonment;
    const { promise: givenUp, reject } = Promise.withResolvers<never>();
    signal.addEventListener("abort", () => reject(new HostSilent(step.host)));
    this.running.set(step, abandonment);
    this.timer ??= setInterval(() => this.tick(), TICK_MS);
    try {
      return await Promise.race([givenUp, work(signal)]);
    } finally {
      this.running.delete(step);
      this.quietTicks = 0;
      if (this.running.size === 0) this.stopTimer();
    }
  }

  private tick(): void {
    const steps = [...this.running.keys()];
    this.quietTicks = this.options.canDoWithout(steps) ? this.quietTicks + 1 : 0;
    if (this.quietTicks >= TICKS_BEFORE_GIVING_UP) {
      for (const abandonment of this.running.values()) abandonment.abort();
    } else if (this.quietTicks >= TICKS_BEFORE_PROBE) {
      for (const step of steps) void this.probeOnce(step);
    }
  }

  private async probeOnce(step: Step): Promise<void> {
    if (this.probedSteps.has(step)) return;
    this.probedSteps.add(step);
    const hasAnswered = await this.options.probe(step).catch(() => false);
    this.probedSteps.delete(step);
    if (hasAnswered) this.quietTicks = 0;
  }

  private stopTimer(): void {
    clearInterval(this.timer);
    this.timer = undefined;
  }
}
