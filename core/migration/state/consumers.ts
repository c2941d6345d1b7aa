/** Observes, checks and describes a migration's consumers through their drivers. */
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

/** Observes all consumers concurrently, before a move to the given side. */
export function observeConsumers(context: Context, to: ActiveSide): Promise<ConsumerState[]> {
  return Promise.all(
    context.args.consumers.map((consumer) => observeConsumer(context, consumer, { kind: "move", to })),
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
  // Ignore unreadable files here, because the driver's checks report them.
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

/** Returns consumer states for an offline plan, without contacting any host. */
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

/** Builds the input from which a driver plans its steps. */
export function moveOf(args: MigrationArgs, state: ConsumerState, route: Route): ConsumerMove {
  return { ...state, ...dialledBy(state.consumer, sidesOf(args, route.to)), route };
}

/** Returns no problems for an offline plan, which has no observed facts. */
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

/** Lists the names and addresses of the consumer's hosts, which are the ensemble's clients. */
export function clientsOf(consumer: Consumer): { name: string; address: string }[] {
  const { hosts } = declaredBy(consumer);
  return namesOf(hosts).map((name) => ({ name, address: addressOf(hosts, name) }));
}

/** Returns the distinct hosts of all consumers. */
export function hostsOfConsumers({ runtime, args }: Pick<Context, "runtime" | "args">): Host[] {
  const names = new Set(args.consumers.flatMap(clientsOf).map(({ name }) => name));
  return [...names].map((name) => runtime.host(name));
}

/** Pairs each consumer host with the target port that the consumer will connect to. */
export function dialledByConsumers({ runtime, args }: Pick<Context, "runtime" | "args">): Endpoint<Host>[] {
  const all = args.consumers.flatMap((consumer) => {
    const port = dialledBy(consumer, sidesOf(args, "target")).to.clientPort;
    return clientsOf(consumer).map(
      ({ name }) => [`${name} ${port}`, { host: runtime.host(name), port }] as const,
    );
  });
  return [...new Map(all).values()];
}
