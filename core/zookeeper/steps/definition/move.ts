/** The input for planning a move of a whole ensemble's data: what is wanted, and what was found. */
import type { Route } from "../../../engine/route";
import type { Stage, Step } from "../../../engine/step";
import type { Host } from "../../../host/contract";
import type { Ensemble, FromTo } from "../../server/ensemble";
import type { Donor } from "../../observation/donor";

export interface MoveArgs extends FromTo {
  readonly route: Route;
  /** What the consumers do to stop writing, and to continue if nothing was moved. */
  readonly consumerFence: readonly Stage[];
  readonly acceptDataLoss: boolean;
  /**
   * The addresses of the consumers and of their writers. Set only if other clients are accepted or forwarded. In a live move, the
   * sessions of these other clients continue.
   */
  readonly consumersAt?: readonly string[];
  /** The addresses that were declared to have only the consumers' writers. @default none */
  readonly writersAt?: readonly string[];
}

/** Names of servers. */
export interface ReachableHosts {
  /** Those that are left, and can be reached. The others cannot be stopped, and are not needed. */
  readonly reachableFrom: readonly string[];
  /** Those that get the data. */
  readonly reachableTo: readonly string[];
  /** Those of them that run. Absent for an offline plan. */
  readonly runningTo?: readonly string[];
}

export interface MoveFacts extends ReachableHosts, Donor {
  /** The last zxid of `to` that `from` has too, in decimal. Absent if there is none, or a loss is accepted. */
  readonly toUnchangedSince?: string;
  /** The server of the target on whose host the files are compacted. The target has the newer of the two versions. */
  readonly compactOn: string;
  /** In a rollback: what the source's znode /zookeeper/config said before the move, if that is known. */
  readonly membership?: string;
}

/** Whether `to` follows `from` live, with its sessions, before the fence. */
export function follows({ route }: Pick<MoveArgs, "route">): boolean {
  return route.strategy === "live";
}

export function targetOf({ from, to }: FromTo): Ensemble {
  return to.side === "target" ? to : from;
}

/** The staging folder, for a step on the host that compacts. */
export function stagingOf(context: FromTo & { readonly step: Step }): { host: Host; folder: string } {
  const { host, folders } = targetOf(context).server(context.step.host);
  return { host, folder: `${folders.data}/.pulumi-zookeeper-staging` };
}

/** Their hosts. @throws UnknownHost if one is not a server of that ensemble */
export function hostsOf(ensemble: Ensemble, names: readonly string[]): Host[] {
  return names.map((name) => ensemble.server(name).host);
}
