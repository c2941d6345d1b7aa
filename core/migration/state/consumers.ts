/** The consumers of a migration, of any kind. */
import { namesOf } from "../../arguments/hosts";
import { loadFiles } from "../../consumers/config-files";
import type { ConsumerContext, ConsumerMove, ConsumerState, Past } from "../../consumers/driver";
import type { Problem } from "../../engine/errors";
import { MigrationError } from "../../engine/errors";
import type { ActiveSide, Move, Repointing } from "../../engine/operation";
import type { Route } from "../../engine/route";
import { addressOf } from "../../zookeeper/config/args";
import type { Context } from "./context";
import type { MigrationArgs } from "./args";
import { sidesOf } from "./sides";
import type { History } from "./history";
import type { Consumer } from "../../consumers/drivers";
import { declaredBy, driverOf } from "../../consumers/drivers";
import type { Endpoint, Host } from "../../host/contract";
import { checkDialled, dialledBy } from "../../consumers/secure";

/** Looks at every consumer before it goes to that side, all at the same time. */
export function observeConsumers(context: Context, to: ActiveSide): Promise<ConsumerState[]> {
  return Promise.all(
    context.args.consumers.map((one) => observeConsumer(context, one, { kind: "move", to })),
  );
}

export async function observeConsumer(
  context: Context,
  consumer: Consumer,
  operation: Pick<Move | Repointing, "kind" | "to">,
): Promise<ConsumerState> {
  const driver = driverOf(consumer);
  const asked = contextOf(context, consumer, operation);
  const facts = await driver.observe(asked);
  const filesOn = async (name: string) => {
    const there = { ...asked, facts, host: context.runtime.host(name) };
    return loadFiles(there, await driver.configFiles(there));
  };
  // The driver's checks say what is wrong with a host whose files cannot be read.
  const files = await Promise.all(
    namesOf(declaredBy(consumer).hosts).map((name) =>
      filesOn(name).catch((error: unknown) => {
        if (error instanceof MigrationError) return [];
        throw error;
      }),
    ),
  );
  return { consumer, past: asked.past, facts, files: files.flat() };
}

/** The consumers for a plan that is only shown. @param history if it is known */
export function offlineConsumers(
  { consumers }: Pick<MigrationArgs, "consumers">,
  history?: History,
): ConsumerState[] {
  return consumers.map((consumer) => ({ consumer, past: history && pastOf(history, consumer) }));
}

/** An observed consumer as it will be after the move, for the offline plan of the rollback. */
export function afterMove({ consumer, facts }: ConsumerState): ConsumerState {
  return { consumer, earlierFacts: facts };
}

/** What a driver plans from. */
export function moveOf(args: MigrationArgs, state: ConsumerState, route: Route): ConsumerMove {
  return { ...state, ...dialledBy(state.consumer, sidesOf(args, route.to)), route };
}

/** An offline plan has no problems: nothing was found. */
export function checkConsumer({ facts, ...move }: ConsumerMove, healthMatters: boolean): Problem[] {
  if (!facts) return [];
  return [
    ...(healthMatters ? checkDialled(move) : []),
    ...driverOf(move.consumer).check({ ...move, facts }, healthMatters),
  ];
}

export function describeConsumer(move: ConsumerMove) {
  return { found: [], impact: [], ...driverOf(move.consumer).describe?.(move) };
}

export function excludedBy(state: ConsumerState): readonly string[] {
  return driverOf(state.consumer).excludedPaths?.(state) ?? [];
}

/** See `ConsumerDriver.mayHaveWritten`. */
export async function mayHaveWritten(context: Context, consumer: Consumer, to: ActiveSide): Promise<boolean> {
  return (
    (await driverOf(consumer).mayHaveWritten?.(contextOf(context, consumer, { kind: "move", to }))) ?? false
  );
}

function contextOf(
  { runtime, args, history }: Context,
  consumer: Consumer,
  { kind: operation, to: side }: Pick<Move | Repointing, "kind" | "to">,
): ConsumerContext<Consumer> {
  const { from, to } = dialledBy(consumer, sidesOf(args, side));
  return {
    runtime,
    consumer,
    from: from.on(runtime),
    to: to.on(runtime),
    past: pastOf(history, consumer),
    operation,
  };
}

function pastOf(history: History, { name }: Consumer): Past {
  const { workedOf, fencedBy, lastDone } = history;
  return { worked: workedOf(name), fencedBy: fencedBy(name), lastDone };
}

/** Hosts that are connected to the ensemble, by name. */
export function clientsOf(consumer: Consumer): { name: string; address: string }[] {
  const { hosts } = declaredBy(consumer);
  return namesOf(hosts).map((name) => ({ name, address: addressOf(hosts, name) }));
}

/** The hosts of all consumers, each once. */
export function hostsOfConsumers({ runtime, args }: Pick<Context, "runtime" | "args">): Host[] {
  const names = new Set(args.consumers.flatMap(clientsOf).map(({ name }) => name));
  return [...names].map((name) => runtime.host(name));
}

/** The same, each with the target's port that it will dial. */
export function dialledByConsumers({ runtime, args }: Pick<Context, "runtime" | "args">): Endpoint<Host>[] {
  const all = args.consumers.flatMap((consumer) => {
    const port = dialledBy(consumer, sidesOf(args, "target")).to.clientPort;
    return clientsOf(consumer).map(
      ({ name }) => [`${name} ${port}`, { host: runtime.host(name), port }] as const,
    );
  });
  return [...new Map(all).values()];
}
