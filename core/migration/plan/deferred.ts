/**
 * Plans the steps that the last move deferred because their hosts were unreachable. They run before any other
 * operation, so that a returning host is in the state that the next plan expects.
 */
import { BEST_EFFORT, stepsOf, type Plan, type Step } from "../../engine/step";
import { findReachable } from "../../transports/reachable";
import { openPort } from "../../zookeeper/live/open-port";
import { startStep } from "../../zookeeper/service/start";
import type { Context } from "../context";

/** @returns undefined if nothing is deferred, or if all the hosts concerned are still unreachable */
export async function planDeferred({ runtime, history }: Context): Promise<Plan | undefined> {
  const hosts = new Set(stepsOf({ stages: history.deferred }).map(({ host }) => host));
  const reachable = await findReachable([...hosts].map((name) => runtime.host(name)));
  const due = history.deferred
    .map(({ steps }) => steps.filter(({ host }) => reachable.has(host)))
    .filter((steps) => steps.length > 0);
  if (due.length === 0) return undefined;
  // A replicating server does not start after a reboot until its port was opened, so it may be down by now.
  const starts = due
    .flat()
    .filter(opensServer)
    .map(({ host }) => startStep(runtime.ensemble(history.active), { name: host }, { servesOthers: true }));
  return {
    title: `complete the steps deferred on ${[...reachable].join(", ")}`,
    operation: { kind: "maintenance" },
    stages: [starts, ...due]
      .filter((steps) => steps.length > 0)
      .map((steps) => ({ phase: "clean up", steps, quorum: BEST_EFFORT })),
  };
}

function opensServer({ kind, params }: Step): boolean {
  return kind === openPort.kind && !params["silent"];
}
