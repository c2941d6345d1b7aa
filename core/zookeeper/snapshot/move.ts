/** The input for planning a move of a whole ensemble's data: what is wanted, and what was found. */
import type { Route } from "../../engine/route";
import type { Stage } from "../../engine/step";
import type { Redirection } from "../live/redirect";
import type { ManagedSide, Server, Side } from "../side";
import type { Since } from "./changes-after";

export interface MoveArgs {
  readonly route: Route;
  readonly origin: Side;
  readonly destination: Side;
  /** What the consumers do to stop writing, and to continue if nothing was moved. */
  readonly consumerFence: readonly Stage[];
  /** Consumers that switch by themselves to a destination that has followed live. */
  readonly redirections?: readonly Redirection[];
  readonly acceptDataLoss: boolean;
  /**
   * The addresses of the consumers and of their writers. Set only if other clients are accepted. If the destination
   * follows live, the sessions of these other clients continue there.
   */
  readonly consumersAt?: readonly string[];
}

export interface ReachableHosts {
  /** Servers of the origin that can be reached. The others cannot be stopped, and are not needed. */
  readonly reachableOrigin: readonly Server[];
  readonly reachableDestination: readonly Server[];
  /** Those of them that run. Absent for a plan that is only shown. */
  readonly runningDestination?: readonly Server[];
}

export interface MoveFacts extends ReachableHosts {
  /** The server whose files are copied: the leader, or the most advanced server if there is no leader. */
  readonly from: Server;
  /** Its mode, for the reviewer: `leader`, `last zxid 0x…`. */
  readonly fromIs: string;
  /** Whether it was chosen because it leads. */
  readonly fromLeads: boolean;
  /** The destination's last transaction that the origin has too. Absent if there is none, or a loss is accepted. */
  readonly destinationUnchangedSince?: Since;
  /** The host that folds the set. It is reachable, and has the newer of the two versions installed. */
  readonly foldOn: { readonly server: Server; readonly side: ManagedSide };
}

/** Whether the destination follows the origin live, with its sessions, before the fence. Steps store `true` or nothing. */
export function follows({ route }: Pick<MoveArgs, "route">): true | undefined {
  return route.strategy === "live" || undefined;
}

/** Names of the servers that the data is brought to. */
export function targetsOf({ reachableDestination }: ReachableHosts): string[] {
  return reachableDestination.map(({ name }) => name);
}

/** The staging folder on the host that folds. */
export function stagingOf({ foldOn }: Pick<MoveFacts, "foldOn">): string {
  return `${foldOn.side.dataDir}/.pulumi-zookeeper-staging`;
}
