/**
 * Keeps `back-up-data.ts` from replacing a destination server's `version-2` if it holds writes of clients, which the other
 * ensemble does not have. That directory holds the server's own data until the run has made its backup, and the run's
 * copy afterwards. There is one check for each case.
 *
 * If the server's logs are inconclusive, because they have a gap or damage, the other voters are consulted.
 */
import { askEach, RETHROW_FAILED, selectUnconfirmed } from "../../../engine/ask";
import { CommandFailed, Refusal } from "../../../engine/errors";
import { ABSENT } from "../../../engine/fact";
import { hasBackup } from "../../server/data/backup";
import { getVersionDir } from "../../server/data/data-directory";
import type { Server } from "../../server/ensemble";
import {
  formatWriteList,
  readClientWritesOnReplica,
  readServerWrites,
  type Writes,
} from "../../server/writes-since";
import type { StepContext } from "../definition/define-step";
import { tail } from "../tail/tail";

interface BackUpParams {
  /** The zxid up to which the server's own data may be replaced. Absent if it was stopped when the move was planned. */
  readonly unchangedSince?: string;
  /** Whether this is a live move. */
  readonly isReplicating: boolean;
}

type Context = StepContext<BackUpParams> & { readonly server: Server };

/**
 * Reads the clients' writes on a server, which is the step's own server or another voter. Each voter runs its own backup
 * step concurrently, so a reader must first find out whether that server has made its backup yet.
 */
type ReadWrites = (member: Server) => Promise<Writes>;

/** For the files that the server had before this run. It may have accepted writes since the move was planned. */
export function requireNoWritesInOwnData({ server, run, params }: Context): Promise<void> {
  return requireNoClientWrites(server, async (member) => {
    const zxid = params.unchangedSince;
    if (zxid === undefined) return ABSENT;
    const holdsOwnData = !(await hasBackup(member, run));
    return holdsOwnData ? readServerWrites(member, { zxid }) : ABSENT;
  });
}

/**
 * For files that hold this run's copy. Before the cutover of a live move, any write there that the relay has not made is a
 * client's. A move by snapshot needs no check here: its destination is either closed, or guarded by `undo-guard.ts`.
 */
export function requireNoWritesInCopy(context: Context): Promise<void> {
  return requireNoClientWrites(context.server, async (member) => {
    if (!context.params.isReplicating || hasCutOver(context)) return ABSENT;
    const holdsCopy = await hasBackup(member, context.run);
    return holdsCopy ? readClientWritesOnReplica(member) : ABSENT;
  });
}

/** The cutover of a live move stores its result under the id of the step `tail`. */
function hasCutOver(context: Context): boolean {
  return context.resultIfAny(tail) !== undefined;
}

/** @throws Refusal if the server's files have client writes, or if too few voters can rule out such writes */
async function requireNoClientWrites(server: Server, readWrites: ReadWrites): Promise<void> {
  const writes = await readWrites(server);
  if (writes.state === "absent") return;
  if (writes.state === "known")
    throw buildRefusal(
      server,
      `these files are about to be replaced, but have writes of clients that the other ensemble does not have: ${formatWriteList(writes.value)}.`,
    );
  if (await canOtherVotersTell(server, readWrites)) return;
  throw buildRefusal(
    server,
    "these files are about to be replaced, but it is unknown whether clients have written. " +
      "The logs have a gap or damage, and too few other servers have logs that can tell.",
  );
}

/**
 * Whether fewer than a quorum of the voters are inconclusive, counting `server` itself and the lost members. Every
 * acknowledged write is then in a conclusive log. What that log shows does not matter here, because a voter that has
 * client writes protects them by refusing its own step.
 */
async function canOtherVotersTell(server: Server, readWrites: ReadWrites): Promise<boolean> {
  const { voters } = server.ensemble;
  const canTell = async (voter: Server) => voter.name !== server.name && hasConclusiveLogs(voter, readWrites);
  const answers = await askEach(voters.servers, canTell, RETHROW_FAILED);
  const inconclusiveCount = selectUnconfirmed(answers).length + voters.lost.length;
  return inconclusiveCount < voters.quorum;
}

/** A read is repeated because the voter's own step may rename the directories while they are being read. */
const MAX_READS = 2;

async function hasConclusiveLogs(voter: Server, readWrites: ReadWrites): Promise<boolean> {
  for (let attempt = 1; attempt <= MAX_READS; attempt++) {
    try {
      const writes = await readWrites(voter);
      if (writes.state !== "unknown") return true;
    } catch (error) {
      if (!(error instanceof CommandFailed)) throw error;
    }
  }
  return false;
}

function buildRefusal({ name, ensemble }: Server, message: string): Refusal {
  return new Refusal([
    {
      code: "writes-in-replaced-files",
      where: `${name}:${getVersionDir(ensemble.dataLogDir)}`,
      message,
      fix: "The files were not changed. Run pulumi preview, which says how to keep those writes or to give them up.",
    },
  ]);
}
