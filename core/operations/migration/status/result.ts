/** The result of `pulumi-zookeeper status` for a migration. A _finding_ is one thing that is wrong or unknown, with its level. */
import type { ActiveSide } from "../../../engine/operation";
import type { Pause } from "../../../engine/timeline";
import type { MovedName } from "../../../migration/preflight/network/moved-names";
import type { RunningOperation } from "../../../migration/session/running";
import type { RecordedState } from "../../../migration/state/recorded-state";
import type { Verification } from "../../../migration/verification/verification";
import type { ForwardedClient } from "../../../zookeeper/observation/forwarded-clients";
import {
  LEVELS,
  type Finding,
  type Level,
  type Serving,
} from "../../../zookeeper/observation/verify-serving";
import type { EnsembleHealth } from "../../ensemble/ensemble-health";
import type { KeptCopyOnHost } from "../../ensemble/kept-copies";
import type { RollbackStatus } from "./rollback";
import type { StandbyStatus } from "./standby";

/** `pulumi-zookeeper status --json` prints this. */
export interface MigrationStatus {
  /** The most severe level among the findings. */
  readonly level: Level;
  /** What the servers have answered. It is `unknown` during a cutover, whose frozen servers are not asked. */
  readonly serving: Serving;
  /** The side that has the data, according to the journal. */
  readonly active: ActiveSide;
  readonly finalized: boolean;
  /** The states of the move and the consumers. Absent while a run is in progress, which keeps changing them. */
  readonly state?: RecordedState;
  /** Set while another process is changing the hosts. Only the quorum is checked then. */
  readonly running?: RunningOperation;
  readonly servers: Verification["servers"];
  /** The clients that used the inactive side's addresses in the last week. Absent unless its hosts forward. */
  readonly forwarded?: readonly ForwardedClient[];
  /** The servers' names that lead elsewhere than at the first move. */
  readonly movedNames?: readonly MovedName[];
  /** Absent unless `standby` has prepared a move. */
  readonly standby?: StandbyStatus;
  /** Whether a rollback would be accepted now. Present with `--rollback`, unless a run is in progress. */
  readonly rollback?: RollbackStatus;
  /** The state of the target in detail. Present once the migration is finalized. */
  readonly ensemble?: EnsembleHealth;
  /** The older data that moves and restores have set aside on the reachable hosts. After finalizing, only on the target's. */
  readonly keptCopies?: readonly KeptCopyOnHost[];
  /** The active servers that still delete containers and TTL znodes at the long interval of a live move. */
  readonly slowExpiry?: readonly string[];
  /** Who could not write during the last finished move, and for how long. Absent once the migration is finalized. */
  readonly pauses?: readonly Pause[];
  /** For how long that move kept the jobs of each consumer stopped. */
  readonly stoppedJobs?: readonly Pause[];
  readonly findings: readonly Finding[];
}

/** The part of the status that describes a migration on which no other process is working. */
export type ServersStatus = Omit<MigrationStatus, "level" | "active" | "finalized" | "running">;

export function findWorstLevel(findings: readonly Finding[]): Level {
  return LEVELS.findLast((candidate) => findings.some((finding) => finding.level === candidate)) ?? "ok";
}
