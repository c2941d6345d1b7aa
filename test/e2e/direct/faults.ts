/** Helpers that inject a fault at a given point of a run, and that bound the run's duration. */
import { setTimeout as sleep } from "node:timers/promises";
import { handlers } from "../../../core/migration/session/handlers";
import type { LabHost } from "../../lab/host";
import { BRIDGE_ADDRESS } from "../../lab/layout";
import type { Place } from "./places";
import type { OnStep, Scene, Told } from "./scene";

/** The time limit for a command, whatever the fault. On an idle machine a command needs a tenth of this. */
const BOUND_S = 300;

type Command = (onStep: OnStep) => Promise<Told>;
type Fault = () => Promise<unknown>;

/**
 * Runs a command, starts `injectFault` when the command reaches `point`, and waits for both. The command keeps running
 * meanwhile, so the fault may hit any later step. Use {@link runWithFaultBetweenSteps} to hit an exact point.
 */
export async function happening(command: Command, place: Place, happen: Fault): Promise<Told> {
  let happened: Promise<unknown> | undefined;
  const told = await within(
    command((event) => {
      if (happened || !place.isAt(event)) return;
      happened = happen();
      happened.catch(() => undefined); // Rethrown below, after the command has ended.
    }),
  );
  if (!happened)
    throw new Error(`nothing happened: the run was never ${place.name}\n${told.said}\n${told.failed}`);
  await happened;
  return told;
}

/**
 * Runs a command, and calls `injectFault` after the stage that contains `point`. The next stage waits for
 * `injectFault`, so the fault hits the same point on a machine of any speed.
 */
export async function betweenSteps(command: Command, place: Place, happen: Fault): Promise<Told> {
  let isDue = false;
  let happened: Promise<unknown> | undefined;
  const replaced = Object.entries(handlers).map(([kind, handler]) =>
    jest.replaceProperty(handlers, kind, {
      ...handler,
      // Every step begins by calling `observe`, so this hook delays the whole next stage.
      async observe(context) {
        if (isDue && !context.applied) await (happened ??= happen());
        return handler.observe(context);
      },
    }),
  );
  try {
    const told = await within(command((event) => (isDue ||= place.isAt(event))));
    if (!happened)
      throw new Error(`nothing happened: no step came ${place.name}\n${told.said}\n${told.failed}`);
    await happened;
    return told;
  } finally {
    for (const each of replaced) each.restore();
  }
}

/** Simulates a crash of the operator's process at `point`, before the step is journaled as done. */
export function diesAt(place: Place): OnStep {
  return (event) => {
    if (place.isAt(event)) throw new Error("the operator's process dies here");
  };
}

export async function within<T>(act: Promise<T>): Promise<T> {
  const late = new AbortController();
  const bound = sleep(BOUND_S * 1000, undefined, { signal: late.signal }).then(() => {
    throw new Error(`not ended within ${BOUND_S} s`);
  });
  bound.catch(() => undefined);
  return Promise.race([act, bound]).finally(() => late.abort());
}

/** Drops the host's packets to the operator. The host can still reach all other hosts. */
export const cutOffFromOperator = (scene: Scene, name: string) =>
  scene.on(name, 'ip route add blackhole "$1/32"', BRIDGE_ADDRESS);

export const reconnectToOperator = (scene: Scene, name: string) =>
  scene.on(name, 'ip route del blackhole "$1/32"', BRIDGE_ADDRESS);

/** While `act` runs, the host's firewall tools refuse every command. */
export async function withoutFirewall<T>(host: LabHost, act: () => Promise<T>): Promise<T> {
  const tools = ["/usr/local/sbin/nft", "/usr/local/sbin/iptables"];
  const refusing = '#!/bin/sh\necho "not permitted" >&2\nexit 1\n';
  await host.exec(["sh", "-c", 'tee "$@" && chmod 755 "$@"', "sh", ...tools], refusing);
  return act().finally(() => host.exec(["rm", ...tools]));
}

/** Expects success, or an error without a stack trace that names the host and says what to do next. */
export function expectSaid(told: Told, name: string): void {
  if (told.failed === "") return;
  expect(told.failed).toContain(name);
  expect(told.failed).toMatch(/pulumi up|same command/);
  expect(told.failed).not.toMatch(/\n +at /);
}
