/**
 * Keeps `back-up-data.ts` from replacing a destination server's `version-2` if it holds writes of clients, which the
 * other ensemble does not have. That directory holds the server's own data until the run has made its backup, and the
 * run's copy afterwards. There is one check for each case.
 *
 * A server's logs give one of three answers (`Writes`): `known` if clients have written, `absent` if they have not, and
 * `unknown` if the logs are _inconclusive_, because they have a gap or damage. In the last case, the other voters are
 * consulted.
 */
import { askEach, RETHROW_FAILED, selectConfirmed } from "../../../engine/ask";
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

/** Reads the clients' writes on the step's own server, or on another voter. */
type ReadWrites = (member: Server) => Promise<Writes>;

/** For the files that the server had before this run. It may have accepted writes since the move was planned. */
export async function requireNoWritesInOwnData({ server, run, params }: Context): Promise<void> {
  const zxid = params.unchangedSince;
  // A server that was stopped when the move was planned is not checked again.
  if (zxid === undefined) return;
  await requireNoClientWrites(server, (member) => readWritesInOwnData(member, run, zxid));
}

/**
 * The answer for a voter that does not hold the files in question. The voters run their steps concurrently, so another
 * voter may have replaced its files already, after passing this same check. Or it has not received them yet.
 */
const NOTHING_TO_PROTECT = ABSENT;

async function readWritesInOwnData(member: Server, run: Context["run"], zxid: string): Promise<Writes> {
  const holdsOwnData = !(await hasBackup(member, run));
  return holdsOwnData ? readServerWrites(member, { zxid }) : NOTHING_TO_PROTECT;
}

/** For files that hold this run's copy. In a live move, any write there that the relay has not made is a client's. */
export async function requireNoWritesInCopy(context: Context): Promise<void> {
  // The destination of a move by snapshot is either closed, or guarded by `undo-guard.ts`.
  if (!context.params.isReplicating) return;
  // The cutover has proved that the logs of both ensembles hold the same writes, and the destination stays closed until
  // the commit.
  if (hasCutOver(context)) return;
  await requireNoClientWrites(context.server, (member) => readWritesInCopy(member, context.run));
}

async function readWritesInCopy(member: Server, run: Context["run"]): Promise<Writes> {
  const holdsCopy = await hasBackup(member, run);
  return holdsCopy ? readClientWritesOnReplica(member) : NOTHING_TO_PROTECT;
}

/** The cutover of a live move stores its result under the id of the step `tail`. */
function hasCutOver(context: Context): boolean {
  return context.resultIfAny(tail) !== undefined;
}

/** @throws Refusal if the server's files have client writes, or if too few voters can rule out such writes */
async function requireNoClientWrites(server: Server, readWrites: ReadWrites): Promise<void> {
  const writes = await readWrites(server);
  const hasNoWrites = writes.state === "absent";
  if (hasNoWrites) return;
  const hasClientWrites = writes.state === "known";
  if (hasClientWrites)
    throw buildRefusal(
      server,
      `these files are about to be replaced, but have writes of clients that the other ensemble does not have: ${formatWriteList(writes.value)}.`,
    );
  // This server's logs are inconclusive.
  if (await isEveryWriteGuardedElsewhere(server, readWrites)) return;
  throw buildRefusal(
    server,
    "these files are about to be replaced, but it is unknown whether clients have written. " +
      "The logs have a gap or damage, and too few other servers have logs that can tell.",
  );
}

/**
 * An acknowledged write is in the logs of a quorum. If fewer than a quorum of the voters are inconclusive, every such
 * write is therefore in a conclusive log. What that log shows does not matter here, because a voter that has client
 * writes protects them by refusing its own step.
 */
async function isEveryWriteGuardedElsewhere(server: Server, readWrites: ReadWrites): Promise<boolean> {
  const { voters } = server.ensemble;
  const others = voters.servers.filter(({ name }) => name !== server.name);
  // A host that does not answer is inconclusive. With `RETHROW_FAILED`, a failure on a working host is thrown instead.
  const answers = await askEach(others, (voter) => hasConclusiveLogs(voter, readWrites), RETHROW_FAILED);
  const voterCount = voters.servers.length + voters.lost.length;
  // This server and the lost voters were not asked, and so count as inconclusive.
  const inconclusiveCount = voterCount - selectConfirmed(answers).length;
  return inconclusiveCount < voters.quorum;
}

/** A read is repeated because the voter's own step may rename the directories while they are being read. */
const MAX_READS = 2;

async function hasConclusiveLogs(voter: Server, readWrites: ReadWrites): Promise<boolean> {
  for (let attempt = 1; attempt <= MAX_READS; attempt++) {
    try {
      const writes = await readWrites(voter);
      const isConclusive = writes.state !== "unknown";
      if (isConclusive) return true;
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
