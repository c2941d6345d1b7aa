/** A consumer between two ensembles of one server each, for tests of its plans and steps. */
import type { Between, ConsumerArgs, Past } from "../../core/consumers/driver";
import type { ActiveSide } from "../../core/engine/operation";
import type { Route } from "../../core/engine/route";
import type { Ensemble } from "../../core/zookeeper/server/ensemble";
import { fakeEnsemble, FakeRuntime } from "./runtime";

export function ensembleAt(side: ActiveSide, address: string): Ensemble {
  const name = side === "source" ? "zk-old1" : "zk-new1";
  return fakeEnsemble(side, [], { hosts: { [name]: { connection: { host: address } } } });
}

const [SOURCE, TARGET] = [ensembleAt("source", "10.0.0.11"), ensembleAt("target", "10.0.0.21")];

/** A snapshot of the whole ensemble, unless `route` says something else. */
export function moving<Args>(consumer: Args, route: Partial<Route> = {}): Between<Args> & { route: Route } {
  const { to = "target" } = route;
  return {
    consumer,
    ...(to === "target" ? { from: SOURCE, to: TARGET } : { from: TARGET, to: SOURCE }),
    route: { to, strategy: "snapshot", fromKeepsServing: false, toServesOthers: false, ...route },
  };
}

export const NEVER_MOVED: Past = { worked: { on: "source" }, lastDone: () => undefined };

/** Fake hosts, and the arguments that the steps of that move name. */
export function runtimeOf(
  { consumer, from, to }: Between<ConsumerArgs>,
  hosts: readonly string[],
): FakeRuntime {
  return new FakeRuntime(hosts).having({
    consumer: () => consumer,
    ensemble: (side) => (side === to.side ? to : from),
    verifyCommands: () => [],
  });
}
