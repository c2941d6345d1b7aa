/**
 * The rows about a standby in the preview of a move. There are none without a standby, or if `up` follows at once.
 *
 * They belong in the terminal's summary only. The standby's lag keeps changing, and must not make `up` differ from the reviewed plan.
 */
import { checkLinkCarriesWrites } from "../../migration/preflight/data/load";
import type { Row } from "../../report/model";
import type { Finding } from "../../zookeeper/observation/verify-serving";
import { formatProblemWarnings, isFullPreview, type PreviewContext } from "./preview-result";
import { formatCopyRows } from "./status/copy";
import { formatStandbyRow, observeStandby } from "./status/standby";

/** For a move that will continue the standby. */
export async function describeContinuedStandby(context: PreviewContext): Promise<Row[]> {
  if (!isFullPreview(context)) return [];
  const { standby, findings } = await observeStandby(context);
  if (!standby) return [];
  const linkWarnings = await warnOfSlowCutoverLink(context);
  return [
    formatStandbyRow(standby),
    ...formatCopyRows(standby.copy),
    ...findings.map(toWarningRow),
    ...linkWarnings,
  ];
}

/** For a move that will first undo the standby, whose copy therefore does not matter. */
export async function describeDiscardedStandby(context: PreviewContext): Promise<Row[]> {
  if (!isFullPreview(context)) return [];
  const { standby, findings } = await observeStandby(context);
  if (!standby) return [];
  return [formatStandbyRow(standby), ...findings.map(toWarningRow)];
}

function toWarningRow({ text }: Finding): Row {
  return ["Warning", text];
}

/**
 * The cutover relays the writes through this machine, which may have a slower link than the machine of the standby. But if the
 * standby runs here, its own traffic makes the link look slower than it is. So a slow link is only a warning.
 */
async function warnOfSlowCutoverLink(context: PreviewContext): Promise<readonly Row[]> {
  const slowLink = await checkLinkCarriesWrites(context.runtime, context.args.active);
  const heading = "if the standby runs on another machine, the cutover may fail";
  return formatProblemWarnings(context, heading, slowLink);
}
