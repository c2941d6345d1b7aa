/**
 * The servers' part of a migration's status: which side serves, who still uses the forwarded addresses, and the state of the
 * standby. `status` and the preview of a migration with nothing to do both show it.
 */
import { listForwardedClients } from "../../../migration/preflight/forwarding/forwarded-clients";
import { describeBlockingNames, listMovedNames } from "../../../migration/preflight/network/moved-names";
import type { MigrationContext } from "../../../migration/state/context";
import { verifyMigration, type Verification } from "../../../migration/verification/verification";
import { isManaged } from "../../../zookeeper/config/target";
import { toFinding, type Finding } from "../../../zookeeper/observation/verify-serving";
import { observeEnsembleStatus } from "../../ensemble/ensemble-status";
import { describeFormerMembers } from "../../ensemble/former-member-findings";
import type { ServersStatus } from "./result";
import { observeStandby } from "./standby";
import { isQuorumPinned, observeWritePause } from "./write-pause";

export async function observeServersStatus(context: MigrationContext): Promise<ServersStatus> {
  const { runtime, args } = context;
  const [verification, forwarded, standbyStatus, formerMemberFindings, nameFindings] = await Promise.all([
    verifyMigration(context),
    listForwardedClients(context),
    observeStandby(context),
    isManaged(args.target) ? describeFormerMembers(runtime.ensemble("target"), args.target) : [],
    describeBlockingNames(context),
  ]);
  const serverFindings = await omitFindingsOfFrozenQuorum(context, verification);
  const movedNames = listMovedNames(args);

  const forwardingFindings = (forwarded?.unobserved ?? []).map((problem) => toFinding("warning", problem));
  const hasCurrentClient = forwarded?.clients.some(({ isCurrent }) => isCurrent) ?? false;
  // A list without a current client is shown as "nobody", which must not be claimed if a host was not observed.
  const areClientsUnknown = forwardingFindings.length > 0 && !hasCurrentClient;
  return {
    serving: verification.serving,
    servers: verification.servers,
    forwarded: areClientsUnknown ? undefined : forwarded?.clients,
    ...(movedNames.length > 0 && { movedNames }),
    ...standbyStatus,
    findings: [
      ...serverFindings,
      ...standbyStatus.findings,
      ...formerMemberFindings,
      ...nameFindings,
      ...forwardingFindings,
    ],
  };
}

/** After finalizing, a target that this package has installed is also reported in detail, like an ensemble that stands alone. */
export async function observeFinalizedServers(context: MigrationContext): Promise<ServersStatus> {
  const { target } = context.args;
  if (!isManaged(target)) return observeServersStatus(context);
  const [migrationStatus, targetStatus] = await Promise.all([
    observeServersStatus(context),
    observeEnsembleStatus(target),
  ]);
  // After a later migration away from the target, it is no finding of this migration that the target is stopped.
  const findings = targetStatus.mustStayStopped
    ? targetStatus.findings
    : [...migrationStatus.findings, ...targetStatus.findings];
  const findingsByText = new Map(findings.map((finding) => [finding.text, finding]));
  return { ...migrationStatus, ensemble: targetStatus.ensemble, findings: [...findingsByText.values()] };
}

/**
 * Returns the findings, without those about the quorum if an unfinished cutover has blocked the servers on purpose.
 * They would advise starting those servers.
 */
async function omitFindingsOfFrozenQuorum(
  context: MigrationContext,
  { serving, findings, quorumFindings }: Verification,
): Promise<readonly Finding[]> {
  if (serving !== "neither") return findings;
  const pause = await observeWritePause(context);
  if (!pause || !(await isQuorumPinned(context))) return findings;
  return findings.filter((finding) => finding.level === "unknown" || !quorumFindings.includes(finding));
}
