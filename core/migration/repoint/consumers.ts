/** The consumers of a migration, of any kind. */
import { namesOf } from "../../arguments/hosts";
import type { ObservedConsumer, Past, Way } from "../../consumers/driver";
import { ifReachable } from "../../engine/errors";
import type { ActiveSide, Move, Repointing } from "../../engine/operation";
import type { World } from "../../transports/contract";
import { addressOf } from "../../zookeeper/args";
import { connectsFrom } from "../../zookeeper/observe";
import type { Side } from "../../zookeeper/side";
import type { Context } from "../context";
import type { MigrationArgs } from "../args";
import type { History } from "../decide/history";
import { sidesOf } from "../sides";
import type { Consumer } from "../../consumers/drivers";
import { kindOf } from "../../consumers/drivers";

/** Looks at every consumer before it goes to that side, all at the same time. */
export function observeConsumers(context: Context, to: ActiveSide): Promise<ObservedConsumer[]> {
  return Promise.all(
    context.desired.consumers.map((one) => observeConsumer(context, one, { kind: "move", to })),
  );
}

export function observeConsumer(
  context: Context,
  consumer: Consumer,
  { kind: operation, to }: Pick<Move | Repointing, "kind" | "to">,
): Promise<ObservedConsumer> {
  return kindOf(consumer).observe(context.world, consumer, { ...wayOf(context, consumer, to), operation });
}

/** The consumers as they would be found, for a plan that is only shown. @param history if it is known */
export function offlineConsumers(
  { consumers }: Pick<MigrationArgs, "consumers">,
  history?: History,
): ObservedConsumer[] {
  return consumers.map((one) => kindOf(one).offline(one, history && pastOf(history, one)));
}

/** See {@link ConsumerKind.worksOn}. */
export function worksOn(context: Context, consumer: Consumer, side: ActiveSide): Promise<boolean> {
  return kindOf(consumer).worksOn(context.world, consumer, wayOf(context, consumer, side));
}

function wayOf({ desired, history }: Context, consumer: Consumer, to: ActiveSide): Omit<Way, "operation"> {
  const { from, to: joins } = sidesOf(desired, to);
  return { from, to, joins, past: pastOf(history, consumer) };
}

function pastOf(history: History, { name }: Consumer): Past {
  const { workedOf, fencedBy, lastDone } = history;
  return { worked: workedOf(name), fencedBy: fencedBy(name), lastDone };
}

/** Hosts that are connected to the ensemble, by name. */
export function clientsOf(consumer: Consumer): { name: string; address: string }[] {
  const hosts = kindOf(consumer).hostsOf(consumer);
  return namesOf(hosts).map((name) => ({ name, address: addressOf(hosts, name) }));
}

/**
 * Every address from which consumers or their writers may be connected. The address of a consumer comes with the name
 * of its host.
 *
 * We also ask the hosts. If a host is declared by a name, or reaches the ensemble over another network, the ensemble
 * sees it at another address.
 */
export async function observeClients(
  world: World,
  { consumers }: MigrationArgs,
  { clientPort }: Side,
): Promise<ReadonlyMap<string, string | undefined>> {
  const ofHosts = await Promise.all(
    consumers.flatMap(clientsOf).map(async ({ name, address }) => {
      const seen = await ifReachable(connectsFrom(world.host(name), clientPort));
      return [address, ...(seen ?? [])].map((one) => [one, name] as const);
    }),
  );
  const ofWriters = consumers.flatMap((one) => kindOf(one).writersOf(one));
  return new Map([...ofWriters.map((address) => [address, undefined] as const), ...ofHosts.flat()]);
}
