/**
 * The second step of a restart on older data. It exchanges a stopped server's data for the snapshot that `stage.ts` has
 * written to its host. The old `version-2` directories are kept as a backup, which an undo restores.
 */
import { Readable } from "node:stream";
import { z } from "zod";
import type { Step } from "../../../engine/step";
import { parseFileZxid } from "../../protocol/files/file-name";
import { TailWriter } from "../../protocol/files/tail-writer";
import { backUpOneDirectory, hasBackup, restoreVersionDirs } from "../../server/data/backup";
import { listServerFiles } from "../../server/data/data-directory";
import { exchangeDataForStagedSnapshot } from "../../server/data/staged-snapshot";
import { writeToServers } from "../../server/data/write-to-servers";
import { enableServer } from "../../server/disable";
import type { Server } from "../../server/ensemble";
import { readServerWrites } from "../../server/writes-since";
import { createAlwaysApplyObserver, defineServerStep, type StepContextFor } from "../definition/define-step";
import { requireServerStopped } from "../service/require-stopped";
import { stageOlderData } from "./stage";

const exchangeParams = z.object({
  /** Set if the step enables the server. Otherwise it leaves the server disabled. */
  enables: z.literal(true).optional(),
});

type Context = StepContextFor<typeof exchangeParams, { readonly server: Server }>;

/**
 * @param options.enables whether the server may start afterwards, even if this run is interrupted. By default it stays
 *   disabled, because the other ensemble of a migration may still accept writes
 */
export function exchangeOlderDataStep(server: Server, { enables = false } = {}): Step {
  return exchangeOlderData.step(
    { server },
    { id: `exchange data ${server.name}`, params: { enables: enables || undefined } },
  );
}

export const exchangeOlderData = defineServerStep({
  // Existing journals know the step by this kind.
  kind: "zk.activateOlderData",
  role: "prepare",
  params: exchangeParams,
  describe: () => ({
    action: "back up version-2, and replace it with that copy, in a new epoch",
    undo: "restore version-2, unless clients have written since",
  }),
  observe: createAlwaysApplyObserver("exchanged", "not exchanged yet"),
  apply: exchangeData,
  undo: restoreData,
});

async function exchangeData({ server, host, run, result, params }: Context): Promise<void> {
  const stagedZxid = BigInt(result(stageOlderData).zxid);
  await exchangeVersionDirs(server, run, stagedZxid);
  const staysDisabled = !params.enables;
  // The invalid log that disabled the server has moved into the backup, so the server has to be disabled again.
  if (staysDisabled) await server.disable();
  else await enableServer(host, server.ensemble);
  await writeFirstLog(server, stagedZxid);
}

/**
 * One script exchanges `version-2` first in dataDir and then in dataLogDir. An earlier attempt may have been
 * interrupted, so the files tell what is left to do:
 *
 * | dataDir has the new snapshot | dataLogDir has older logs | left to do       |
 * | ---------------------------- | ------------------------- | ---------------- |
 * | no                           |                           | both directories |
 * | yes                          | yes                       | only dataLogDir  |
 * | yes                          | no                        | nothing          |
 */
async function exchangeVersionDirs(server: Server, run: string, stagedZxid: bigint): Promise<void> {
  const { host, ensemble } = server;
  const { snapshots, logs } = await listServerFiles(host, ensemble);
  await requireServerStopped(server);

  const isDataDirExchanged = snapshots.some(({ name }) => parseFileZxid(name) === stagedZxid);
  if (!isDataDirExchanged)
    return exchangeDataForStagedSnapshot(server, run, `snapshot.${stagedZxid.toString(16)}`);

  const hasOlderLogs = logs.some(({ name }) => parseFileZxid(name) < stagedZxid);
  if (hasOlderLogs) await backUpOneDirectory(host, ensemble.dataLogDir, run);
}

/** No session has this id, so closing it changes nothing. */
const UNUSED_SESSION_ID = 1n;

/**
 * Writes a log with one harmless transaction, which closes a session that does not exist. A server without any log
 * would count as one that has lost its data (`server/member-data.ts`).
 */
async function writeFirstLog({ host, ensemble }: Server, after: bigint): Promise<void> {
  const name = `log.${(after + 1n).toString(16)}`;
  const log = new TailWriter(name, {
    after,
    sessions: [UNUSED_SESSION_ID],
    unsupportedTxnTypes: new Set(),
    now: new Date().getTime(),
  });
  log.closeOpenSessions();
  await writeToServers([host], { folder: ensemble.dataLogDir, name }, Readable.from(log.takeOutput()));
}

async function restoreData({ server, run, resultIfAny }: Context): Promise<void> {
  const staged = resultIfAny(stageOlderData);
  if (!staged || !(await hasBackup(server, run))) return;
  await requireServerStopped(server);
  // If clients have written to the new data, it stays in `version-2`, where later checks for lost writes look. If the logs
  // cannot tell, the backup is restored. That deletes nothing, because the new data is kept under another name.
  const writes = await readServerWrites(server, { zxid: staged.zxid });
  const haveClientsWritten = writes.state === "known";
  if (!haveClientsWritten) await restoreVersionDirs(server, run);
  await server.disable();
}
