/**
 * Keeps the undo of a stop (`stop.ts`) from starting an _emptied_ server: one that received a seed in an earlier move, and
 * has since lost its files and restarted without them. Such a server may have written new logs, so the ordinary check
 * before a restart (`restartMember`) would take it for a server that has the data.
 */
import { askEach, RETHROW_FAILED, selectConfirmed } from "../../../engine/ask";
import { MigrationError } from "../../../engine/errors";
import type { Run } from "../../../engine/journal";
import { listServerFiles } from "../../server/data/data-directory";
import type { Ensemble, Server } from "../../server/ensemble";
import { isEmptiedAndNotRefilled } from "../../server/lineage";
import { findHighestFileZxid } from "../../server/member-data";
import { getStopStepId } from "../definition/step-ids";
import { STOP_KIND, stopParams } from "./stop-purpose";

/**
 * @param receivedSeedZxid the zxid of the seed that the server received. Undefined if it received none
 * @throws MigrationError if the server is emptied, unless the user has accepted that its ensemble serves without the data
 */
export async function refuseEmptiedServer(
  server: Server,
  receivedSeedZxid: string | undefined,
): Promise<void> {
  if (server.ensemble.acceptedLoss === "final") return;
  if (await isEmptied(server, receivedSeedZxid))
    throw new MigrationError(
      "emptied-server-not-started",
      `${server.name} was not started, because it has lost its data since the migration. Restore its files, or bring back the servers that have the data, and run the same command again.`,
    );
}

/** Predicts that refusal: whether the run has stopped a server that is known to be emptied. */
export async function hasStoppedEmptiedServer(run: Run, ensemble: Ensemble): Promise<boolean> {
  const wasEmptied = (server: Server) => isEmptied(server, findReceivedSeedZxid(run, server));
  const answers = await askEach(ensemble.servers, wasEmptied, RETHROW_FAILED);
  return selectConfirmed(answers).length > 0;
}

/** Reads the seed's zxid from the step with which the run has stopped the server, if there is such a step. */
function findReceivedSeedZxid({ begunSteps }: Run, server: Server): string | undefined {
  const step = begunSteps.find(({ id }) => id === getStopStepId(server));
  if (step?.kind !== STOP_KIND) return undefined;
  return stopParams.safeParse(step.params).data?.seedZxid;
}

async function isEmptied({ host, ensemble }: Server, receivedSeedZxid: string | undefined): Promise<boolean> {
  if (receivedSeedZxid === undefined) return false;
  const files = await listServerFiles(host, ensemble);
  const fileZxid = findHighestFileZxid(files) ?? 0n;
  return isEmptiedAndNotRefilled(files, fileZxid, { seed: { zxid: BigInt(receivedSeedZxid) } });
}
