/**
 * The first step of a restart on older data. It _stages_ the data: it writes one snapshot without sessions to every host,
 * beside `version-2`, where ZooKeeper ignores the file. The snapshot comes from the most advanced surviving server, or from
 * the user's backup file. The next step, in `exchange.ts`, moves it into `version-2`.
 *
 * A server refuses a client that has seen a higher zxid than its own, and clients have seen writes that this data lacks.
 * So the data restarts in a new, much higher epoch. This step's result is the first zxid of that epoch.
 */
import { z } from "zod";
import { filterConcurrently } from "../../../engine/concurrently";
import { defineProblem, gatherOrRefuse, MigrationError, Refusal } from "../../../engine/errors";
import { advise, SAME_COMMAND } from "../../../engine/remedy";
import type { Step } from "../../../engine/step";
import { streamBackup } from "../../backup/backup-file";
import { exportTree } from "../../backup/export-tree";
import { formatZxid } from "../../protocol/files/file-name";
import type { Bytes } from "../../protocol/files/jute-stream";
import { hasBackup as hasSetDataAside } from "../../server/data/backup";
import { removeStagedSnapshot, stageSnapshot } from "../../server/data/staged-snapshot";
import { listServerNames, type Ensemble } from "../../server/ensemble";
import {
  createAlwaysApplyObserver,
  defineEnsembleStep,
  zxidParam,
  type StepContextFor,
} from "../definition/define-step";
import { namesParam } from "../definition/params";
import { keepOrRaiseEpoch, olderDataSchema, type OlderData } from "./older-data";

/**
 * This step reads four fields of `olderDataSchema`:
 * - `restores`: the id of the user's backup file. Absent if the data comes from a surviving server.
 * - `donors`: the surviving servers whose files may be used.
 * - `zxid`: the last transaction in the data, as found when the plan was made.
 * - `epoch`: the new epoch that the plan has chosen.
 */
const stageParams = olderDataSchema.extend({
  /** The servers that restart. */
  servers: namesParam,
  /** The new content of /zookeeper/config. @default its old content */
  membership: z.string().optional(),
});

type Context = StepContextFor<typeof stageParams, { readonly ensemble: Ensemble }>;

/** Writes the bytes of the snapshot to all hosts. */
type Write = (bytes: Bytes) => Promise<void>;

/** @param ensemble the servers that restart */
export function stageOlderDataStep(ensemble: Ensemble, data: OlderData): Step {
  const params = { ...data, servers: listServerNames(ensemble), membership: ensemble.membership };
  return stageOlderData.step({ ensemble }, { params });
}

export const stageOlderData = defineEnsembleStep({
  kind: "zk.stageOlderData",
  id: "stage older data",
  role: "copy",
  params: stageParams,
  /** `zxid` is the first of the new epoch, and becomes the staged snapshot's file name. */
  result: z.object({ zxid: zxidParam }),
  describe: ({ params: { donors, restores, servers } }) => ({
    action: `copy ${restores ? "the backup" : `the newest data of ${donors.join(", ")}`} to ${servers.join(", ")}, without its sessions`,
    undo: "remove the copy",
  }),
  observe: createAlwaysApplyObserver("copied", "not copied yet"),
  apply: stageData,
  async undo({ ensemble, params }) {
    const { servers } = ensemble.selectServers(params.servers);
    await gatherOrRefuse(servers.map(({ host }) => removeStagedSnapshot(host, ensemble)));
  },
  // A host that fails keeps only a staged file, which ZooKeeper ignores.
  canSkipUndo: async (_context, failure) => failure instanceof MigrationError,
});

async function stageData(context: Context) {
  const { ensemble, params } = context;
  const hosts = ensemble.selectServers(params.servers).servers.map(({ host }) => host);
  const write: Write = (bytes) => stageSnapshot(hosts, ensemble, bytes);
  const copyData = params.restores === undefined ? copySurvivor : copyBackupFile;
  const lastCopiedZxid = await copyData(context, write);
  // If the run is starting over, the servers may have served in the planned epoch already. The epoch is then raised.
  const epoch = keepOrRaiseEpoch(BigInt(params.epoch), lastCopiedZxid);
  // The epoch is the upper half of a zxid.
  const firstZxidOfNewEpoch = epoch << 32n;
  return { zxid: String(firstZxidOfNewEpoch) };
}

/** Stages the user's backup file, which has no sessions. @returns its last zxid, which the plan has recorded */
async function copyBackupFile({ runtime, params }: Context, write: Write): Promise<bigint> {
  const { restoreFrom } = runtime.installed();
  if (!restoreFrom) throw new Error("a restore was planned without restoreFrom");
  await write(streamBackup(restoreFrom, params.membership));
  return BigInt(params.zxid);
}

/** Stages the newest tree that a surviving server has. `exportTree` leaves out the sessions. @returns its last zxid */
async function copySurvivor({ ensemble, params, run, log }: Context, write: Write): Promise<bigint> {
  // If this run is starting over, `exchange.ts` has already set aside the old data of some servers, and given them the
  // staged data. They may have served clients since, so they are candidates too.
  const { servers } = ensemble.selectServers(params.servers);
  const exchanged = await filterConcurrently(servers, (server) => hasSetDataAside(server, run));
  const donors = new Set([...params.donors, ...exchanged.map(({ name }) => name)]);

  // `allowsBareSnapshot` also accepts a server that has lost all its logs, and has only a snapshot.
  const request = { write, log, membership: params.membership, allowsBareSnapshot: true };
  const { server, zxid } = await exportTree(ensemble.selectServers([...donors]), request);
  const plannedLastZxid = BigInt(params.zxid);
  if (zxid < plannedLastZxid) throw new Refusal([donorLostProblem(server, zxid, plannedLastZxid)]);
  return zxid;
}

const donorLostProblem = defineProblem(
  "older-data-changed",
  (server: string, found: bigint, planned: bigint) => ({
    where: server,
    message:
      `its data ends at zxid ${formatZxid(found)}, and no readable server has more. ` +
      `The plan was made for data up to ${formatZxid(planned)}.`,
    ...advise`This copy is not used. Run ${SAME_COMMAND} again, and check in its preview which data the servers still have.`,
  }),
);
