/** Chooses the server whose files a backup is made from, and turns to the next one if they are not enough. */
import { askEach, assumeIfUnknown } from "../../engine/ask";
import { defineProblem, formatFinding, MigrationError, Refusal, type Problem } from "../../engine/errors";
import { hasProcess, observeEnsemble, type ServerFacts } from "../observation/observe";
import { formatZxid } from "../protocol/files/file-name";
import { hasLeader } from "../protocol/srvr";
import type { Ensemble } from "../server/ensemble";
import { readLastLoggedZxid } from "../server/last-logged";
import { exportServerTree, type ExportedTree, type ExportRequest } from "./export-server";

export interface ExportedEnsemble extends ExportedTree {
  /** Why the tree may lack acknowledged writes, although the latest state was requested. */
  readonly warnings: readonly string[];
}

/**
 * Reads from the serving members, the leader first. Without a quorum, reads from the server with the highest zxid.
 * @throws Refusal with the problem of each server, if none has the requested tree
 */
export async function exportTree(ensemble: Ensemble, request: ExportRequest): Promise<ExportedEnsemble> {
  const { servers, leader } = await observeEnsemble(ensemble);
  // A host without a server process may forward its client port to the other ensemble, which then answers.
  const serving = servers.filter((facts) => hasProcess(facts) && hasLeader({ answer: facts.seen?.answer }));
  const isServing = serving.length > 0;
  const candidates = isServing
    ? serving.map(({ server: { name } }) => ({ name, rank: name === leader?.name ? 1n : 0n }))
    : await rankByLastZxid(ensemble, servers);
  const problems = servers.flatMap(({ server, failure }) =>
    failure ? unreadableProblem(server.name, failure.reason) : [],
  );
  const unread = servers.flatMap(({ server, seen }) => (seen ? [] : server.name));
  for (const { name } of candidates.toSorted((a, b) => Number(b.rank - a.rank))) {
    const tree = await exportServerTree(ensemble.server(name), { ...request, isServing }).catch(
      (error: unknown) => {
        problems.push(...toProblems(name, error));
        request.log(`${name}: cannot be used: ${problems.slice(-1).map(formatFinding).join()}`);
      },
    );
    if (!tree) continue;
    const isExact = isServing || request.until?.zxid !== undefined;
    return {
      ...tree,
      warnings: isExact ? [] : warnOfMissingWrites(ensemble, { tree, candidates, unread }, request),
    };
  }
  throw new Refusal(problems);
}

interface Candidate {
  readonly name: string;
  /** For a stopped server, its last zxid, or -1 if its newest log is corrupt. */
  readonly rank: bigint;
}

async function rankByLastZxid(ensemble: Ensemble, servers: readonly ServerFacts[]): Promise<Candidate[]> {
  const names = servers.flatMap(({ server, seen }) => (seen ? server.name : []));
  const zxids = await askEach(names, (name) => readLastLoggedZxid(ensemble.server(name)));
  return zxids.map(([name, zxid]) => ({ name, rank: assumeIfUnknown(zxid, -1n) ?? -1n }));
}

/** Every acknowledged write is on a quorum of the disks, so it can be missing only if a quorum's are unknown. */
function warnOfMissingWrites(
  ensemble: Ensemble,
  {
    tree,
    candidates,
    unread,
  }: { tree: ExportedTree; candidates: readonly Candidate[]; unread: readonly string[] },
  { until }: ExportRequest,
): string[] {
  const usedZxid = until ? (candidates.find(({ name }) => name === tree.server)?.rank ?? 0n) : tree.zxid;
  const unknown = [
    ...unread,
    ...ensemble.lost.map(({ name }) => name),
    ...candidates.filter(({ rank }) => rank <= 0n).map(({ name }) => name),
  ].filter((name) => name !== tree.server);
  const warnings = candidates
    .filter(({ name, rank }) => name !== tree.server && rank > usedZxid)
    .map(({ name, rank }) => `${name} has logged up to ${formatZxid(rank)}, but its files could not be used`);
  if (unknown.length >= ensemble.quorum)
    warnings.push(
      `${unknown.join(", ")} may have acknowledged later writes, but their data could not be read`,
    );
  return warnings;
}

/** @throws the error itself, if no other server could do better */
function toProblems(name: string, error: unknown): readonly Problem[] {
  if (!(error instanceof MigrationError)) throw error;
  return error instanceof Refusal ? error.problems : [unreadableProblem(name, error.text)];
}

const unreadableProblem = defineProblem("backup-server-unreadable", (name: string, reason: string) => ({
  where: name,
  message: `its files cannot be read: ${reason}. A backup needs one server with intact files.`,
  fix: "Restore SSH access to one server of the ensemble, or the readability of its snapshots and logs, and run the same command again.",
}));
