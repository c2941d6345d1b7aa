/** The status of a migration, as data and as rows for the terminal. `status` and the preview both show the rows. */
import type { ActiveSide } from "../../../engine/operation";
import { formatMegabytes } from "../../../engine/progress";
import type { Pause } from "../../../engine/timeline";
import { formatMovedNameRows, type MovedName } from "../../../migration/preflight/network/moved-addresses";
import type { RunningOperation } from "../../../migration/session/lock-holder";
import { formatStateRows, type RecordedState } from "../../../migration/state/context";
import type { Verification } from "../../../migration/verification/verification";
import { formatPauses, formatStoppedJobs } from "../../../report/format-pauses";
import type { Row } from "../../../report/rows";
import {
  formatForwardedClients,
  type ForwardedClient,
} from "../../../zookeeper/observation/forwarded-clients";
import {
  LEVELS,
  type Finding,
  type Level,
  type Serving,
} from "../../../zookeeper/observation/verify-serving";
import { BACKUP_PREFIX } from "../../../zookeeper/protocol/files/file-name";
import { describeSlowExpiry } from "../../../zookeeper/server/expiry";
import { formatEnsembleRows, type EnsembleHealth, type KeptCopyOnHost } from "../../ensemble/status/status";
import { formatRollbackRow, type RollbackStatus } from "./rollback";
import { formatCopyRows, formatStandbyRow, type StandbyStatus } from "./standby";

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

/** Returns rows such as `Target  zk1 follower, zk2 leader, zk3 follower`, plus a row for each finding. */
export function formatStatusRows(
  status: Omit<ServersStatus, "serving"> & { readonly finalized?: boolean },
): Row[] {
  const { state, servers, forwarded, standby, rollback, ensemble, slowExpiry, findings } = status;
  const { movedNames = [], keptCopies = [], pauses = [], stoppedJobs = [] } = status;
  const rows: Row[] = [];
  if (state) rows.push(...formatStateRows(state));
  for (const [side, modes] of Object.entries(servers)) {
    const members = Object.entries(modes).map(([name, mode]) => `${name} ${mode}`);
    rows.push([capitalize(side), members.join(", ")]);
  }
  if (forwarded) {
    if (!forwarded.some(({ isCurrent }) => isCurrent)) rows.push(["Forwarded", "nobody"]);
    for (const { isCurrent, text } of formatForwardedClients(forwarded))
      rows.push([isCurrent ? "Forwarded" : "Earlier", text]);
  }
  if (pauses.length > 0) rows.push(["Last pause", formatPauses(pauses)]);
  if (stoppedJobs.length > 0) rows.push(["Jobs stopped", formatStoppedJobs(stoppedJobs)]);
  if (slowExpiry) {
    const advice =
      slowExpiry.length > 1
        ? ". If that matters, restart them yourself, one at a time and the leader last"
        : "";
    rows.push(["Expiry", describeSlowExpiry(slowExpiry.join(", ")) + advice]);
  }
  rows.push(...formatMovedNameRows(movedNames));
  if (ensemble) rows.push(...formatEnsembleRows(ensemble));
  if (standby) rows.push(formatStandbyRow(standby), ...formatCopyRows(standby.copy));
  if (rollback) rows.push(formatRollbackRow(rollback));
  if (keptCopies.length > 0) {
    // Until finalizing, an undo may need a copy. An ensemble that stands alone has no migration to finalize.
    const isSettled = status.finalized === true || ensemble !== undefined;
    // After a restore or an accepted loss, a copy may have writes that exist nowhere else.
    const advice =
      isSettled && findings.length === 0
        ? "delete them once you know that no data is missing"
        : "keep them for now";
    const size = formatMegabytes(keptCopies.reduce((sum, { bytes }) => sum + bytes, 0));
    rows.push([
      "Kept copies",
      `${keptCopies.length} × ${BACKUP_PREFIX}… with replaced data, ${size} MB; ${advice}`,
    ]);
  }
  for (const { level, text } of findings) rows.push([capitalize(level), text]);
  return rows;
}

function capitalize(word: string): string {
  return word.charAt(0).toUpperCase() + word.slice(1);
}
