/**
 * Moves the whole ensemble by snapshot and log (`core/zookeeper/steps/`). The source is stopped, or keeps serving
 * others without the consumers.
 */
import { type Problem, Refusal } from "../../engine/errors";
import type { Plan } from "../../engine/step";
import { listServerNames, type Ensemble, formatServers } from "../../zookeeper/server/ensemble";
import { BrokenFileError } from "../../zookeeper/protocol/files/broken-file";
import { parseFileName, parseFileZxid } from "../../zookeeper/protocol/files/file-name";
import { summarizeSnapshot } from "../../zookeeper/protocol/files/rewrite-snapshot";
import type { TreeSummary } from "../../zookeeper/protocol/files/tree-summary";
import { decompressSnapshot } from "../../zookeeper/protocol/files/unpack";
import { type ObservedServer, countZnodes } from "../../zookeeper/observation/observe";
import { getTarget, type MoveFacts } from "../../zookeeper/steps/definition/move";
import {
  chooseMigrationDonor,
  checkDataDirArguments,
  checkLeaderHasSnapshot,
  type Donor,
} from "../../zookeeper/observation/donor";
import { planMove } from "../plan/whole-ensemble";
import {
  checkTreeLoadable,
  listUnsupportedZnodeKinds,
  getServerLimits,
} from "../../zookeeper/steps/seed/server-limits";
import type { MigrationArgs } from "../state/args";
import type { MigrationContext } from "../state/context";
import { formatBytesUpperBound, formatCountUpperBound, roundUpToBound } from "../plan/bounds";
import { checkHeapFitsTree, checkSessionIdsFitExtendedTypes } from "../preflight/check-move";
import { toMoveArgs, observeSnapshotRollback } from "./snapshot-rollback";
import { memoizePerObservation, type MigrationFacts } from "../preflight/facts";
import { createAddressSearch, warnOfStoredAddresses } from "../preflight/stored-addresses";
import { estimatePreparationTime } from "../preflight/load";
import { computeSnapshotLeaseSeconds } from "../plan/pause-limit";
import type { DataMove, DataReview, Strategy } from "./strategy";
import { parseMntr } from "../../zookeeper/protocol/four-letter-words";
import { getDataFilePath } from "../../zookeeper/server/data/data-directory";

export const snapshot: Strategy = {
  check: checkSource,
  plan(move, { ensemble, clients, closable }) {
    const { chosen } = chooseMigrationDonor(ensemble);
    if (!chosen) throw new Error("a source without a leader should have been refused");
    return planHealthyMove(
      { ...move, clients },
      {
        ...chosen,
        leaseSeconds: computeSnapshotLeaseSeconds(move.args, ensemble),
        toIsClosable: closable?.target,
        fromIsClosable: closable?.source,
      },
    );
  },
  offline(move) {
    return planHealthyMove(move, {
      donor: getFirstServerName(move.from),
      donorDescription: "or whichever leads then",
      donorLeads: true,
      leaseSeconds: computeSnapshotLeaseSeconds(move.args),
    });
  },
  observeRollback: observeSnapshotRollback,
  async review(context, facts) {
    const review = await reviewTree(context, facts);
    return { ...review, cannotMove: ["sessions and ephemerals", ...review.cannotMove] };
  },
};

/** Returns the problems that prevent copying the source's files. */
export function checkSource(args: MigrationArgs, { ensemble, source }: MigrationFacts): Problem[] {
  return [
    ...chooseMigrationDonor(ensemble).problems,
    ...checkDataDirArguments(ensemble, source),
    ...checkLeaderHasSnapshot(ensemble),
    ...checkSessionIdsFitExtendedTypes(args, ensemble),
  ];
}

/** Plans a move between two ensembles whose hosts can all be reached. */
function planHealthyMove(
  move: DataMove,
  facts: Donor & Pick<MoveFacts, "leaseSeconds" | "toIsClosable" | "fromIsClosable">,
): Plan {
  return planMove(toMoveArgs(move), {
    ...facts,
    compactionHost: getFirstServerName(getTarget(move)),
    reachableFrom: listServerNames(move.from),
    reachableTo: listServerNames(move.to),
  });
}

function getFirstServerName({ servers: [first] }: Ensemble): string {
  if (!first) throw new Error("an ensemble without servers");
  return first.name;
}

/** @throws Refusal if the target could not load the tree */
export async function reviewTree(
  { runtime, args }: Pick<MigrationContext, "runtime" | "args">,
  facts: MigrationFacts,
): Promise<DataReview> {
  const scan = await scanLeaderSnapshot(runtime, facts);
  const tree = scan?.tree;
  const limits = getServerLimits(facts.target, args.acceptDataLoss);
  // Prefer the leader's current count, because its newest snapshot may be days old.
  const znodes = Math.max(countZnodes(facts.ensemble), tree?.znodes ?? 0);
  const unfit = [
    ...(tree ? checkTreeLoadable(formatServers(facts.target), limits, tree) : []),
    ...checkHeapFitsTree(args.target, {
      znodes,
      bytes: Math.max(tree?.dataBytes ?? 0, await queryDataSize(facts)),
    }),
  ];
  if (unfit.length > 0) throw new Refusal(unfit);
  const bytes = tree ? `, under ${formatBytesUpperBound(tree.dataBytes)} in the newest snapshot` : "";
  return {
    size: `under ${formatCountUpperBound(znodes)} znodes${bytes}`,
    data: facts.standby ? `under ${formatCountUpperBound(znodes)} znodes` : formatDataSize(znodes, tree),
    cannotMove: tree && listUnsupportedZnodeKinds(limits).has("ttl") ? formatTtlLossNotice(tree) : [],
    ...formatPauseEstimate(znodes),
    preparation: await estimatePreparationTime(facts),
    dataWarnings: scan && (await warnOfStoredAddresses(scan.host, facts, scan)),
  };
}

/**
 * Returns the data size that the leader reports, or 0 if `mntr` is unavailable, in which case the snapshot's size is
 * used.
 */
async function queryDataSize({ source, ensemble: { leader } }: MigrationFacts): Promise<number> {
  const answer = leader && (await source.server(leader.name).sendFourLetterWord("mntr"));
  return (
    (answer?.kind === "answered" ? parseMntr(answer.text).numbers.get("zk_approximate_data_size") : 0) ?? 0
  );
}

function formatDataSize(znodes: number, tree: TreeSummary | undefined): string {
  const inSnapshot = tree
    ? `in the newest snapshot under ${formatBytesUpperBound(tree.dataBytes)}, largest under ${formatBytesUpperBound(tree.largest.bytes)} ${tree.largest.path}`
    : "so far only in the transaction logs";
  return `under ${formatCountUpperBound(znodes)} znodes; ${inSnapshot}`;
}

/**
 * Notes for the preview that TTL znodes become persistent. The user has accepted that, or the move would have been
 * refused.
 */
function formatTtlLossNotice({ ttls }: TreeSummary): string[] {
  if (ttls.count === 0) return [];
  return [`the expiry of TTL znodes, for example ${ttls.paths[0]}: they become persistent, as accepted`];
}

/**
 * Estimates the pause, rounded up from measurements on a two-core machine with 10 000, 100 000 and 300 000 znodes: a
 * constant for stopping, electing and reconnecting, plus the time to load the tree. Copying the log's tail is not
 * included, because its size is not known in advance.
 */
function formatPauseEstimate(znodes: number): Pick<DataReview, "pause" | "pauseParts"> {
  const start = Math.ceil(4 + roundUpToBound(znodes) / 150_000);
  const total = 2 + 1 + start + 6;
  return {
    pause: `about ${total} s`,
    pauseParts: `stop 2 s, bring the log's tail 1 s, start ${start} s, repoint 6 s (from the bound on znodes)`,
  };
}

/** Describes the newest snapshot on the leader's disk. It may be days old. With a standby, no snapshot is read. */
export async function describeNewestSnapshot(
  runtime: MigrationContext["runtime"],
  facts: MigrationFacts,
): Promise<TreeSummary | undefined> {
  return (await scanLeaderSnapshot(runtime, facts))?.tree;
}

const scanLeaderSnapshot = memoizePerObservation(readNewestSnapshot);

/** Summarises the snapshot, and searches it for the old servers' addresses in the same pass. */
async function readNewestSnapshot(runtime: MigrationContext["runtime"], facts: MigrationFacts) {
  const { ensemble, source } = facts;
  const leader = ensemble.servers.find(({ server }) => server.name === ensemble.leader?.name);
  if (facts.standby || !leader?.seen) return undefined;
  const host = runtime.host(leader.server.name);
  const search = await createAddressSearch(host, facts);
  const withoutSnapshot = { host, search, snapshotZxid: 0n, tree: undefined };
  const newest = findNewestSnapshot(leader.seen);
  if (!newest) return withoutSnapshot;
  const stream = await host.readStream(getDataFilePath(source.dataDir, newest));
  try {
    const plain = decompressSnapshot(newest, stream as AsyncIterable<Buffer>);
    const { summary } = await summarizeSnapshot(newest, plain, search);
    return { host, search, snapshotZxid: parseFileZxid(newest), tree: summary };
  } catch (error) {
    // Do without a summary if the snapshot is truncated or still being written. Seeding will use an older snapshot.
    if (error instanceof BrokenFileError) return withoutSnapshot;
    throw error;
  }
}

function findNewestSnapshot(seen: ObservedServer): string | undefined {
  return seen.snapshots
    .flatMap(({ name }) => parseFileName(name) ?? [])
    .sort((a, b) => (a.zxid < b.zxid ? 1 : -1))[0]?.name;
}
