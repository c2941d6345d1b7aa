/**
 * Keeps the undo of `back-up-data.ts` from replacing a destination server's copy of the data, unless `from`, the ensemble
 * that it was copied from, serves that data again. The copy may otherwise be the only intact one.
 *
 * `data-guard.ts` has a similar check. But that runs only once, before `from` is restarted, and cannot judge the hosts
 * that were unreachable then.
 */
import { MigrationError } from "../../../engine/errors";
import { getOppositeSide } from "../../../engine/operation";
import { advise, SAME_COMMAND } from "../../../engine/remedy";
import { formatZxid } from "../../protocol/files/file-name";
import { findHighestZxid } from "../../protocol/srvr";
import { getVersionDir } from "../../server/data/data-directory";
import type { Ensemble, Server } from "../../server/ensemble";
import { hasServingQuorum } from "../../server/quorum";
import type { StepContext } from "../definition/define-step";
import type { ResultReader } from "../definition/result-reader";
import { hasSeedOrNewerSnapshot } from "../seed/held-copy";
import { seed } from "../seed/seed";
import { findAcknowledgedZxid } from "./data-guard";
import { describeQuorumDataLoss } from "./quorum-data-loss";

type Context = Pick<StepContext<unknown>, "runtime" | "resultIfAny"> & { readonly server: Server };

/** @throws MigrationError if the server has received the copy, and `from` does not serve or has lost data */
export async function refuseIfOnlyCopy(context: Context): Promise<void> {
  const { runtime, server } = context;
  const from = runtime.ensemble(getOppositeSide(server.ensemble.side));
  if (!(await hasCopiedData(context))) return;
  if (!(await hasServingQuorum(from))) throw createOnlyCopyError(server);
  // The user may have accepted that `from` serves without the data.
  if (from.acceptedLoss === "final") return;
  const loss = await describeLossSinceCopy(from, context.resultIfAny);
  if (loss !== undefined) throw createNewerCopyError(server, loss);
}

/**
 * Whether the server holds the seed or a later snapshot. Even without the last transactions, that is more recent than its
 * backup. The files themselves are checked, because a run that started over may have emptied the directories since.
 */
async function hasCopiedData({ server, resultIfAny }: Context): Promise<boolean> {
  const seeded = resultIfAny(seed);
  return seeded !== undefined && hasSeedOrNewerSnapshot(server, seeded.name);
}

/** Describes what a serving `from` lacks of the data that was copied from it. Undefined if it lacks nothing. */
export async function describeLossSinceCopy(
  from: Ensemble,
  readResult: ResultReader,
): Promise<string | undefined> {
  // First test: the servers' files must have the last acknowledged transaction.
  const acknowledgedZxid = findAcknowledgedZxid(readResult);
  const lossInFiles = await describeQuorumDataLoss(from, acknowledgedZxid);
  if (lossInFiles !== undefined) return lossInFiles;

  // Second test: the servers must report at least that zxid. This also works on a host that forwards connections but runs
  // no command. If no acknowledged zxid is known, the seed's last zxid is good enough here, even if it was uncommitted: an
  // intact ensemble has since committed it or begun a later epoch, and so reports no less.
  const minZxid = acknowledgedZxid ?? BigInt(readResult(seed)?.lastZxid ?? 0);
  const reportedZxid = findHighestZxid(await from.status({ quick: true }));
  if (reportedZxid === undefined || reportedZxid >= minZxid) return undefined;
  return `it serves at ${formatZxid(reportedZxid)}; expected transactions up to ${formatZxid(minZxid)}`;
}

function createOnlyCopyError(server: Server): MigrationError {
  return new MigrationError(
    "only-copy-kept",
    `${describeKeptCopy(server)}: the ensemble that it was copied from does not serve, and this may be the only copy. Start that ensemble, and run the same command again.`,
  );
}

function createNewerCopyError(server: Server, loss: string): MigrationError {
  return new MigrationError(
    "newer-copy-kept",
    `${describeKeptCopy(server)}: the ensemble that it was copied from has lost data: ${loss}.`,
    { advice: advise`Restore that ensemble's files, and run ${SAME_COMMAND} again.` },
  );
}

function describeKeptCopy({ name, ensemble }: Server): string {
  return `${name}:${getVersionDir(ensemble.dataDir)} keeps the copied data, although the move is being undone`;
}
