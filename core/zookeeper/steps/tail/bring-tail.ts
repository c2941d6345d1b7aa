/**
 * Copies the donor's transactions since staging to every destination server, as one log that continues the snapshot.
 * The donor's logs are read once, and all servers are written concurrently.
 *
 * Reading starts at the last staged transaction, which must still be in the log. A server that lost the lead may have
 * truncated its log (`Learner.syncWithLeader`, TRUNC), in which case the compacted snapshot holds writes that were
 * never acknowledged.
 */
import { defineProblem, Refusal } from "../../../engine/errors";
import type { Host } from "../../../host/contract";
import { chainLogs, type Chain } from "../../protocol/files/chain-logs";
import { reachesServer } from "../../protocol/files/choose-set";
import { NO_LOG_PATTERN, showZxid, zxidOf } from "../../protocol/files/file-name";
import { TailWriter, type WrittenTail, type TailOptions } from "../../protocol/files/tail-writer";
import { zxidIn } from "../../protocol/files/txn";
import { findGap, zxidOrder } from "../../protocol/files/zxid-order";
import type { CopiedSet } from "../seed/copy-set";
import { type Folders, listFiles, logsFrom, versionDir } from "../../server/data/data-directory";
import { checkTail, type ServerLimits } from "../seed/unfit";
import { streamLogs } from "../../server/data/walk-logs";
import { writeToEach } from "../../server/data/write-to-each";
import { defineScript } from "../../../host/script";

export interface TailSource {
  readonly from: Host;
  readonly folders: Folders;
  readonly last: CopiedSet["last"];
  /** The highest zxid that any server of `from` is known to have reached. */
  readonly atLeast: bigint | undefined;
}

export interface TailTarget {
  readonly hosts: readonly Host[];
  readonly dataLogDir: string;
  readonly limits: ServerLimits;
}

export interface BroughtTail extends WrittenTail {
  /** Name of the log that every server received. Undefined if nothing was left to copy. */
  readonly log: string | undefined;
  /** The donor's logs, up to their end. */
  readonly chain: Chain;
}

/** @throws Refusal if the donor's logs do not continue from the staged files, or the servers cannot replay them */
export async function bringTail(
  source: TailSource,
  target: TailTarget,
  options: TailOptions,
): Promise<BroughtTail> {
  const writer = new TailWriter(`${source.from.name}:${source.folders.dataLogDir}`, options);
  let chain: Chain | undefined;
  const bytes = (async function* () {
    chain = yield* copyTail(source, writer, options.after);
    const unfit = checkTail(target.hosts.map(({ name }) => name).join(","), target.limits, writer.result());
    if (unfit.length > 0) throw new Refusal(unfit);
  })();
  const removal = { versionDir: versionDir(target.dataLogDir), keepPattern: NO_LOG_PATTERN };
  await Promise.all(target.hosts.map((host) => host.exec(removeEarlierTail, removal)));
  // A log is named after its first zxid, which is known once the first bytes arrive.
  const first = await bytes.next();
  const log = first.done ? undefined : `log.${writer.firstZxid?.toString(16)}`;
  if (!first.done && log !== undefined) {
    const file = { folder: target.dataLogDir, name: log };
    await writeToEach(target.hosts, file, startingWith(first.value, bytes));
  }
  if (!chain) throw new Error("the tail was not read to its end");
  return { ...writer.result(), log, chain };
}

export const removeEarlierTail = defineScript<{ versionDir: string; keepPattern: string }>(
  __dirname,
  "remove-earlier-tail.sh",
);

async function* copyTail(
  { from, folders, last, atLeast }: TailSource,
  writer: TailWriter,
  after: bigint,
): AsyncGenerator<Buffer, Chain, void> {
  const where = `${from.name}:${folders.dataLogDir}`;
  const { logs: present, snapshots } = await listFiles(from, folders);
  const names = last
    ? present.map((log) => log.name).filter((name) => zxidOf(name) >= zxidOf(last.log))
    : logsFrom(present, after);
  const start = last && { log: last.log, bytes: last.offset };
  /** The staged log, until its first record has turned out to be the last staged transaction. */
  let unconfirmedLog = last?.log;
  const snapshotZxids = snapshots.map(({ name }) => zxidOf(name));
  let previous = after;
  // Zxids alone cannot show that the end of an epoch is missing, but a snapshot in its place does.
  const refuseSkippedEpochEnd = (next: bigint | undefined) => {
    const found = findGap(previous, next, { snapshotZxids });
    if (found !== undefined) throw new Refusal([tailIncompleteProblem(where, previous, found)]);
  };
  const stream = streamLogs(from, { dataLogDir: folders.dataLogDir, names, start }, (payload, file) => {
    if (unconfirmedLog !== undefined) {
      const found = file === unconfirmedLog ? zxidIn(payload) : undefined;
      if (found !== after) throw cutBack(`${where}/${unconfirmedLog}`, after, found);
      unconfirmedLog = undefined;
    }
    const zxid = zxidIn(payload);
    if (zxidOrder(previous, zxid) === "new-epoch") refuseSkippedEpochEnd(zxid);
    if (zxid > previous) previous = zxid;
    writer.add(payload);
  });
  let step = await stream.next();
  for (; !step.done; step = await stream.next()) yield* writer.take();
  if (unconfirmedLog !== undefined) throw cutBack(`${where}/${unconfirmedLog}`, after, undefined);
  const chain = chainLogs(where, { name: "what was staged", zxid: after }, step.value);
  const problems = [...chain.problems, ...reachesServer(where, chain.lastZxid, atLeast)];
  if (problems.length > 0) throw new Refusal(problems);
  refuseSkippedEpochEnd(undefined);
  writer.finish();
  yield* writer.take();
  return chain;
}

const tailIncompleteProblem = defineProblem(
  "log-replaced-by-snapshot",
  (where: string, last: bigint, found: string) => ({
    where,
    found: `logs up to ${showZxid(last)}, and then ${found}`,
    expected: "a log of every transaction since staging",
    fix: "The server received a snapshot from another leader since. Run the same command again: it copies that snapshot.",
  }),
);

function cutBack(where: string, after: bigint, found: bigint | undefined): Refusal {
  return new Refusal([
    {
      code: "log-cut-back",
      where,
      found:
        found === undefined ? "no transaction where staging ended" : `${showZxid(found)} where staging ended`,
      expected: `${showZxid(after)}, the last that was staged`,
      fix:
        "The server lost its lead or purged its logs since: the staged files may hold writes that were never acknowledged. " +
        "Run the same command again. It then copies the files again.",
    },
  ]);
}

async function* startingWith(first: Buffer, rest: AsyncIterable<Buffer>): AsyncGenerator<Buffer, void, void> {
  yield first;
  yield* rest;
}
