/**
 * Makes sure, at the end of a migration, that a majority of the target's hosts has the complete journal.
 *
 * The old hosts alone are a quorum of the journal, so a migration can end without the target's hosts having recorded that. But a
 * successful `up` allows the operator to retire the old hosts, and the record would then be lost.
 */
import { MigrationError } from "../../engine/errors";
import { advise, repair, SAME_COMMAND } from "../../engine/remedy";
import type { MigrationSession } from "../session/open";
import { listStaleTargetHosts } from "../session/read-journal";
import { listUnsettledConsumers } from "../state/context";

/** @throws MigrationError `journal-not-on-target` if the missing entries cannot be written */
export async function requireJournalOnTarget(session: MigrationSession): Promise<void> {
  const { args } = session;
  const history = await session.readHistory();
  if (history.active === "source" || history.finalized) return;
  // The error would keep Pulumi from repointing the remaining consumers, so the check waits for the last repointing.
  if (listUnsettledConsumers({ args, history }).length > 0) return;

  // A stale host is unreachable or lacks entries. No host is listed as long as a majority is up to date.
  const staleHosts = await listStaleTargetHosts(session.runtime, args);
  if (staleHosts.length === 0) return;
  await session.replicateJournal();
  const stillStaleHosts = await listStaleTargetHosts(session.runtime, args);
  if (stillStaleHosts.length > 0) throw createJournalNotOnTargetError(stillStaleHosts);
}

function createJournalNotOnTargetError(hosts: readonly string[]): MigrationError {
  return new MigrationError(
    "journal-not-on-target",
    `${hosts.join(", ")}: cannot write the journal. The target serves, but a majority of its hosts must record that before the old hosts can be retired.`,
    {
      advice: advise`Restore ${repair(hosts, "SSH access and free disk space")}, and run ${SAME_COMMAND} again.`,
    },
  );
}
