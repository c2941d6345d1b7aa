/** Formats a migration's status for the terminal, as rows of a label and a text. `status` and the preview both show them. */
import { formatMegabytes } from "../../../engine/progress";
import { formatMovedNameRows } from "../../../migration/preflight/network/moved-names";
import { formatStateRows } from "../../../migration/state/recorded-state";
import { formatPauses, formatStoppedJobs } from "../../../report/format-pauses";
import type { Row } from "../../../report/model";
import { formatForwardedClients } from "../../../zookeeper/observation/format-forwarded-clients";
import type { ForwardedClient } from "../../../zookeeper/observation/forwarded-clients";
import { BACKUP_PREFIX } from "../../../zookeeper/protocol/files/file-name";
import { describeSlowExpiry } from "../../../zookeeper/server/expiry";
import { formatEnsembleRows } from "../../ensemble/ensemble-health";
import type { KeptCopyOnHost } from "../../ensemble/kept-copies";
import { formatCopyRows } from "./copy";
import type { ServersStatus } from "./result";
import { formatRollbackRow } from "./rollback";
import { formatStandbyRow } from "./standby";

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
  if (forwarded) rows.push(...formatForwardedRows(forwarded));
  if (pauses.length > 0) rows.push(["Last pause", formatPauses(pauses)]);
  if (stoppedJobs.length > 0) rows.push(["Jobs stopped", formatStoppedJobs(stoppedJobs)]);
  if (slowExpiry) rows.push(formatExpiryRow(slowExpiry));
  rows.push(...formatMovedNameRows(movedNames));
  if (ensemble) rows.push(...formatEnsembleRows(ensemble));
  if (standby) rows.push(formatStandbyRow(standby), ...formatCopyRows(standby.copy));
  if (rollback) rows.push(formatRollbackRow(rollback));
  if (keptCopies.length > 0) {
    // Until finalizing, an undo may need a copy. An ensemble that stands alone has no migration to finalize.
    const isSettled = status.finalized === true || ensemble !== undefined;
    const mayBeNeeded = !isSettled || findings.length > 0;
    rows.push(formatKeptCopiesRow(keptCopies, { mayBeNeeded }));
  }
  for (const { level, text } of findings) rows.push([capitalize(level), text]);
  return rows;
}

function formatForwardedRows(clients: readonly ForwardedClient[]): Row[] {
  const rows: Row[] = [];
  if (!clients.some(({ isCurrent }) => isCurrent)) rows.push(["Forwarded", "nobody"]);
  for (const { isCurrent, text } of formatForwardedClients(clients))
    rows.push([isCurrent ? "Forwarded" : "Earlier", text]);
  return rows;
}

function formatExpiryRow(servers: readonly string[]): Row {
  const advice =
    servers.length > 1 ? ". If that matters, restart them yourself, one at a time and the leader last" : "";
  return ["Expiry", describeSlowExpiry(servers.join(", ")) + advice];
}

/** After a restore or an accepted loss, a copy may have writes that exist nowhere else. */
function formatKeptCopiesRow(
  copies: readonly KeptCopyOnHost[],
  { mayBeNeeded }: { readonly mayBeNeeded: boolean },
): Row {
  const size = formatMegabytes(copies.reduce((sum, { bytes }) => sum + bytes, 0));
  const advice = mayBeNeeded ? "keep them for now" : "delete if you miss no data";
  return ["Kept copies", `${copies.length} × ${BACKUP_PREFIX}…, ${size} MB; ${advice}`];
}

function capitalize(word: string): string {
  return word.charAt(0).toUpperCase() + word.slice(1);
}
