/** Runs product code on a {@link Cluster} as one process of the operator, in virtual time. */
import { discoveryCache, lookupIds } from "../../../core/migration/session/discover";
import { journals } from "../../../core/migration/session/status";
import { getMachines, type Cluster, type Machine } from "./cluster";
import { ModelHost, type SharedHostState } from "./model-host";
import { NotModelled } from "./not-modelled";
import { expireAllLeases } from "./scripts/fence";
import { setSurroundings, type Workstation } from "./substitutes";

/** The part of Jest's fake timers that the model needs. */
interface Clock {
  getTimerCount(): number;
  advanceTimersToNextTimer(): void;
  clearAllTimers(): void;
  setSystemTime(epochMs: number): void;
}

/** A command that has not ended after this much virtual time is stuck. */
export const COMMAND_TIMEOUT_MS = 3_600_000;

let clock: Clock;

export function useClock(installed: Clock): void {
  clock = installed;
}

export class ProcessKilled extends Error {}

interface ProcessOptions {
  /** Called before and after each write to the journal. It may change the cluster, and begin or end outages. */
  readonly atCrashPoint?: () => void;
  readonly workstation?: Workstation;
  /** The wall-clock time at the start, in milliseconds. @default the same for every process */
  readonly startsAt?: number;
}

export class OperatorProcess {
  readonly state: SharedHostState = { trialPorts: new Set() };
  private readonly hosts: ModelHost[] = [];

  constructor(
    private readonly cluster: Cluster,
    private readonly options: ProcessOptions,
  ) {}

  /** @throws ProcessKilled after {@link kill} */
  async run<Result>(work: () => Promise<Result>): Promise<Result> {
    this.begin();
    const deadline = performance.now() + COMMAND_TIMEOUT_MS;
    let hasEnded = false;
    const result = work().finally(() => (hasEnded = true));
    result.catch(() => undefined);
    try {
      for (;;) {
        // The fakes use only promises and ticks, so after one turn of the event loop everything waits for a timer.
        await new Promise((resolve) => setImmediate(resolve));
        const [unknown] = NotModelled.unreported.splice(0);
        if (unknown) throw unknown;
        if (this.state.isKilled) throw new ProcessKilled();
        if (hasEnded) return await result;
        if (clock.getTimerCount() === 0 || performance.now() > deadline)
          throw new Error("the command never ends");
        clock.advanceTimersToNextTimer();
      }
    } finally {
      clock.clearAllTimers();
      this.cluster.watchers.clear();
      expireAllLeases(this.cluster);
    }
  }

  /** @param lastReached a host that still receives the journal entry which is about to be written */
  kill(lastReached?: Machine): void {
    Object.assign(this.state, { isKilled: true, lastReached });
    this.cluster.watchers.clear();
  }

  /** Lets the connections notice the outages that have begun or ended. */
  updateConnections(): void {
    for (const host of this.hosts) host.updateConnectionForOutage();
  }

  private begin(): void {
    const { cluster, state } = this;
    const { atCrashPoint, workstation = { files: new Map() }, startsAt } = this.options;
    expireAllLeases(cluster);
    for (const cache of [discoveryCache, lookupIds, journals]) cache.clear();
    if (startsAt !== undefined) clock.setSystemTime(startsAt);
    // The virtual clock starts again for each command. By then, a restarted replica has caught up.
    for (const replica of cluster.replicas) replica.readyAt = 0;
    setSurroundings({
      ...workstation,
      openHost: (name, { connection }) => {
        const machine = getMachines(cluster).find(({ address }) => address === connection.host);
        if (!machine) throw new NotModelled(`a host at ${connection.host}.`, "cluster.ts");
        const host = new ModelHost(cluster, machine, state, name);
        this.hosts.push(host);
        return host;
      },
      passCrashPoint: () => {
        if (state.isKilled) return;
        atCrashPoint?.();
        this.updateConnections();
      },
    });
  }
}

export function runInVirtualTime<Result>(
  cluster: Cluster,
  atCrashPoint: ProcessOptions["atCrashPoint"],
  work: () => Promise<Result>,
): Promise<Result> {
  return new OperatorProcess(cluster, { atCrashPoint }).run(work);
}
