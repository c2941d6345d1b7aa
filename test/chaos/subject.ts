/** Describes the system that the explorer moves: its arguments, its consumers, and how to check that they work. */
import type { Arguments } from "../lab/arguments";
import type { LabSocketAddress } from "../lab/connections";
import type { Lab } from "../lab/lab";
import { filterByRole, ZK_CLIENT_PORT, type HostSpec } from "../lab/layout";
import type { LoadOptions } from "../lab/load/process";

export type Side = "source" | "target";

export interface Subject {
  readonly lab: Lab;
  readonly args: Arguments;
  /** Addresses of all machines that may write on behalf of the consumers. */
  readonly clients: readonly string[];
  /** The files that a move edits. */
  readonly configs: readonly { readonly host: string; readonly path: string }[];
  /**
   * How many distinct contents each file in `configs` may have: one for each ensemble, plus any intermediate versions.
   */
  readonly intendedTexts: number;
  /**
   * Whether the whole ensemble moves. Then transactions keep their numbers, the inactive side is stopped, and the
   * load's znodes move too. Otherwise both sides serve, and the load belongs to another client, which stays on the
   * source.
   */
  readonly movesAll: boolean;
  /** Whether the source hosts must forward their client port after a migration. */
  readonly forwards: boolean;
  readonly load: LoadOptions;
  /**
   * Waits until the consumers work on the `active` ensemble. May also write consumer-specific data, such as a Pegasus
   * table.
   * @throws Error if they do not work in time
   */
  waitUntilConsumersHealthy(active: Side): Promise<void>;
  /**
   * Verifies consumer-specific data, such as Pegasus's tables.
   * @throws Error that names what is missing
   */
  verifyConsumerData?(): Promise<void>;
  /** Called after the lab is restored to its initial state, which discards all earlier writes. */
  forget?(): void;
}

export function listSideServers(lab: Lab, side: Side): HostSpec[] {
  return filterByRole(lab.specs, side === "source" ? "old-zookeeper" : "new-zookeeper");
}

/** The connections that the consumers and their writers have to `server`. */
export function listClientConnections({ lab, clients }: Subject, server: HostSpec): LabSocketAddress[] {
  const peers = lab.host(server.name).listConnectedPeers(ZK_CLIENT_PORT);
  return peers.filter(({ address }) => clients.includes(address));
}

export function listAddresses(hosts: readonly HostSpec[]): string[] {
  return hosts.map(({ address }) => address);
}
