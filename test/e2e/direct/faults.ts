/** Helpers that inject a fault at a given point of a run, and that bound the run's duration. */
import { setTimeout as sleep } from "node:timers/promises";
import { handlers } from "../../../core/migration/session/handlers";
import type { LabHost } from "../../lab/host";
import type { RunPoint } from "./run-points";
import type { StepListener, CapturedRun } from "./scene";

/** The time limit for a command, whatever the fault. On an idle machine a command needs a tenth of this. */
const COMMAND_TIMEOUT_SECONDS = 300;

type Command = (onStep: StepListener) => Promise<CapturedRun>;
type Fault = () => Promise<unknown>;

/**
 * Runs a command, and calls `injectFault` after the stage that contains `point`. The next stage waits for
 * `injectFault`, so the fault hits the same point on a machine of any speed.
 */
export async function runWithFaultBetweenSteps(
  command: Command,
  point: RunPoint,
  injectFault: Fault,
): Promise<CapturedRun> {
  let isDue = false;
  let injection: Promise<unknown> | undefined;
  const replaced = Object.entries(handlers).map(([kind, handler]) =>
    jest.replaceProperty(handlers, kind, {
      ...handler,
      // Injects the fault inside `observe`: every step calls it first, so the whole next stage waits for the fault.
      async observe(context) {
        if (isDue && !context.applied) await (injection ??= injectFault());
        return handler.observe(context);
      },
    }),
  );
  try {
    const result = await withCommandTimeout(command((event) => (isDue ||= point.isAt(event))));
    if (!injection)
      throw new Error(`nothing happened: no step came ${point.name}\n${result.output}\n${result.failed}`);
    await injection;
    return result;
  } finally {
    for (const replacement of replaced) replacement.restore();
  }
}

/** Simulates a crash of the operator's process at `point`, before the step is journaled as done. */
export function simulateCrashAtPoint(point: RunPoint): StepListener {
  return (event) => {
    if (point.isAt(event)) throw new Error("the operator's process dies here");
  };
}

async function withCommandTimeout<T>(act: Promise<T>): Promise<T> {
  const cancelTimeout = new AbortController();
  const timeout = sleep(COMMAND_TIMEOUT_SECONDS * 1000, undefined, { signal: cancelTimeout.signal }).then(
    () => {
      throw new Error(`not ended within ${COMMAND_TIMEOUT_SECONDS} s`);
    },
  );
  timeout.catch(() => undefined);
  return Promise.race([act, timeout]).finally(() => cancelTimeout.abort());
}

/** While `act` runs, the host's firewall tools refuse every command. */
export async function withFailingFirewallTools<T>(host: LabHost, act: () => Promise<T>): Promise<T> {
  const tools = ["/usr/local/sbin/nft", "/usr/local/sbin/iptables"];
  const refusing = '#!/bin/sh\necho "not permitted" >&2\nexit 1\n';
  await host.exec(["sh", "-c", 'tee "$@" && chmod 755 "$@"', "sh", ...tools], refusing);
  return act().finally(() => host.exec(["rm", ...tools]));
}
