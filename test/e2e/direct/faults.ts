/** Helpers that inject a fault at a given point of a run, and that bound the run's duration. */
import { setTimeout as sleep } from "node:timers/promises";
import { handlers } from "../../../core/migration/session/handlers";
import type { LabHost } from "../../lab/host";
import { BRIDGE_ADDRESS } from "../../lab/layout";
import type { RunPoint } from "./run-points";
import type { StepListener, Scene, CapturedRun } from "./scene";

/** The time limit for a command, whatever the fault. On an idle machine a command needs a tenth of this. */
const COMMAND_TIMEOUT_SECONDS = 300;

type Command = (onStep: StepListener) => Promise<CapturedRun>;
type Fault = () => Promise<unknown>;

/**
 * Runs a command, starts `injectFault` when the command reaches `point`, and waits for both. The command keeps running
 * meanwhile, so the fault may hit any later step. Use {@link runWithFaultBetweenSteps} to hit an exact point.
 */
export async function runWithConcurrentFault(
  command: Command,
  point: RunPoint,
  injectFault: Fault,
): Promise<CapturedRun> {
  let injection: Promise<unknown> | undefined;
  const result = await withCommandTimeout(
    command((event) => {
      if (injection || !point.isAt(event)) return;
      injection = injectFault();
      injection.catch(() => undefined); // Rethrown below, after the command has ended.
    }),
  );
  if (!injection)
    throw new Error(`nothing happened: the run was never ${point.name}\n${result.output}\n${result.failed}`);
  await injection;
  return result;
}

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

export async function withCommandTimeout<T>(act: Promise<T>): Promise<T> {
  const cancelTimeout = new AbortController();
  const timeout = sleep(COMMAND_TIMEOUT_SECONDS * 1000, undefined, { signal: cancelTimeout.signal }).then(
    () => {
      throw new Error(`not ended within ${COMMAND_TIMEOUT_SECONDS} s`);
    },
  );
  timeout.catch(() => undefined);
  return Promise.race([act, timeout]).finally(() => cancelTimeout.abort());
}

/** Drops the host's packets to the operator. The host can still reach all other hosts. */
export const cutOffFromOperator = (scene: Scene, name: string) =>
  scene.runOnHost(name, 'ip route add blackhole "$1/32"', BRIDGE_ADDRESS);

export const reconnectToOperator = (scene: Scene, name: string) =>
  scene.runOnHost(name, 'ip route del blackhole "$1/32"', BRIDGE_ADDRESS);

/** While `act` runs, the host's firewall tools refuse every command. */
export async function withFailingFirewallTools<T>(host: LabHost, act: () => Promise<T>): Promise<T> {
  const tools = ["/usr/local/sbin/nft", "/usr/local/sbin/iptables"];
  const refusing = '#!/bin/sh\necho "not permitted" >&2\nexit 1\n';
  await host.exec(["sh", "-c", 'tee "$@" && chmod 755 "$@"', "sh", ...tools], refusing);
  return act().finally(() => host.exec(["rm", ...tools]));
}

/** Expects success, or an error without a stack trace that names the host and says what to do next. */
export function expectSuccessOrActionableError(result: CapturedRun, name: string): void {
  if (result.failed === "") return;
  expect(result.failed).toContain(name);
  expect(result.failed).toMatch(/pulumi up|same command/);
  expect(result.failed).not.toMatch(/\n +at /);
}
