/**
 * The preview of a migration that has nothing left to do: it shows the status of the servers.
 *
 * A critical finding, such as a lost quorum, is only a warning. A refusal would stop the whole `pulumi up`, including the update of
 * the ensemble that may repair the fault.
 */
import { listUnsettledConsumers } from "../../migration/state/context";
import type { Row } from "../../report/model";
import { warnOfFailure, type PreviewContext } from "./preview-result";
import { probeEnsembles } from "./probe-faults";
import { findWorstLevel } from "./status/result";
import { formatStatusRows } from "./status/rows";
import { observeServersStatus } from "./status/servers";

export async function previewVerification(context: PreviewContext): Promise<Row[]> {
  const status = await observeServersStatus(context);
  const rows = formatStatusRows(status);

  // Although the data has moved, the same `up` may still repoint consumers. A fault on the hosts can make that fail.
  const willRepoint = !context.history.finalized && listUnsettledConsumers(context).length > 0;
  if (willRepoint) rows.push(...(await warnOfFailure(context, () => probeEnsembles(context))));

  if (findWorstLevel(status.findings) === "critical") {
    const consequence = willRepoint
      ? "the repointing is expected to fail"
      : "any change of this resource fails its final verification";
    rows.push(["Warning", `until that is resolved, ${consequence}`]);
  }
  return rows;
}
