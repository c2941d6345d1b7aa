/**
 * Copies the tail in a move by snapshot. The destination already has the seed, and the tail is the donor's transactions
 * since then. It is read once, and streamed to all destination servers concurrently, as one log that continues the seed.
 *
 * The checks run inside the stream, so that a refusal fails the write before any server has a complete log:
 *
 * | check                      | refuses if                                                                         |
 * | -------------------------- | ---------------------------------------------------------------------------------- |
 * | `ContinuityCheck`          | the donor has cut its log back since the seed, or never logged the end of an epoch |
 * | `buildLogChain`            | one of the donor's log files is damaged or missing                                 |
 * | `checkLogsReachServerZxid` | the tail ends before a zxid that a server has reported                             |
 * | `checkTailLoadable`        | the destination could not replay a transaction                                     |
 */
import { requireNoProblems } from "../../../engine/errors";
import type { Host } from "../../../host/contract";
import { buildLogChain, type LogChain, type LogFacts } from "../../protocol/files/chain-logs";
import { checkLogsReachServerZxid } from "../../protocol/files/choose-file-set";
import { parseFileZxid } from "../../protocol/files/file-name";
import { TailWriter, type TailOptions, type WrittenTail } from "../../protocol/files/tail-writer";
import { readTxnZxid } from "../../protocol/files/txn";
import {
  listServerFiles,
  selectLogsToReplay,
  type DataDirectories,
  type NamedFile,
} from "../../server/data/data-directory";
import { streamLogs } from "../../server/data/walk-logs";
import { removeEarlierCopy, writeToServers } from "../../server/data/write-to-servers";
import type { Seeded } from "../seed/merge-files";
import { checkTailLoadable, type ServerLimits } from "../seed/server-limits";
import { ContinuityCheck } from "./continuity-check";
import type { DrainedVoters, DrainVoters } from "./drain-voters";

export interface TailSource {
  readonly donorHost: Host;
  readonly directories: DataDirectories;
  /** Where the seed's last transaction is in the donor's logs. Undefined if the seed was made from a snapshot alone. */
  readonly seedEnd: Seeded["last"];
  /** The highest zxid that any server of the donor's ensemble is known to have reached. */
  readonly minZxid: bigint | undefined;
  /** Reads the transactions after the donor's last one, which only other servers have logged. @default reads none */
  readonly drainVoters?: DrainVoters;
}

export interface TailTarget {
  readonly hosts: readonly Host[];
  readonly dataLogDir: string;
  readonly limits: ServerLimits;
}

/** What a tail was made from. */
interface TailInputs {
  /** The donor's logs, up to their end. */
  readonly chain: LogChain;
  /** The result of {@link TailSource.drainVoters}. */
  readonly voters: DrainedVoters;
}

export interface CopiedTail extends WrittenTail, TailInputs {
  /** Name of the log that every server received. Undefined if nothing was left to copy. */
  readonly log: string | undefined;
}

/** @throws Refusal if the donor's logs do not continue from the seed, or the servers cannot replay them */
export async function copyLogTail(
  source: TailSource,
  target: TailTarget,
  options: TailOptions,
): Promise<CopiedTail> {
  const tail = new TailStream(source, target, options);
  await removeEarlierCopy(target.hosts, target.dataLogDir, "log");
  const log = await writeLogNamedAfterFirstZxid(target, tail);
  return { ...tail.result(), log };
}

/**
 * A log is named after its first zxid, which is known only once the first bytes have been produced.
 * @returns the log's name, or undefined if the tail is empty
 */
async function writeLogNamedAfterFirstZxid(
  { hosts, dataLogDir }: TailTarget,
  tail: TailStream,
): Promise<string | undefined> {
  const chunks = tail.streamBytes();
  const firstChunk = await chunks.next();
  if (firstChunk.done) return undefined;
  const name = `log.${tail.writer.firstZxid?.toString(16)}`;
  await writeToServers(hosts, { folder: dataLogDir, name }, prependChunk(firstChunk.value, chunks));
  return name;
}

async function* prependChunk(first: Buffer, rest: AsyncIterable<Buffer>): AsyncGenerator<Buffer, void, void> {
  yield first;
  yield* rest;
}

/** Produces the bytes of the new log. Consume {@link streamBytes} once, and then call {@link result}. */
class TailStream {
  /** Takes transactions, and buffers the new log's bytes until they are taken out. */
  readonly writer: TailWriter;
  /** The donor's log directory, for messages. */
  private readonly where: string;
  private readonly seedZxid: bigint;
  /** Set when the stream has ended. */
  private inputs: TailInputs | undefined;

  constructor(
    private readonly source: TailSource,
    private readonly target: TailTarget,
    options: TailOptions,
  ) {
    this.where = `${source.donorHost.name}:${source.directories.dataLogDir}`;
    this.seedZxid = options.after;
    this.writer = new TailWriter(this.where, options);
  }

  async *streamBytes(): AsyncGenerator<Buffer, void, void> {
    const { source, writer, where, seedZxid } = this;
    const { logs, snapshots } = await listServerFiles(source.donorHost, source.directories);
    const snapshotZxids = snapshots.map(({ name }) => parseFileZxid(name));
    const continuity = new ContinuityCheck(
      where,
      { zxid: seedZxid, log: source.seedEnd?.log },
      snapshotZxids,
    );

    const copiedLogs = yield* this.copyDonorLogs(logs, continuity);
    continuity.requireSeedEndFound();
    const chainStart = { name: "the copied snapshot", zxid: seedZxid, snapshotZxids };
    const chain = buildLogChain(where, chainStart, copiedLogs);
    requireNoProblems(chain.problems);

    const voters = await this.appendLaterTransactions(chain.lastZxid, continuity);
    requireNoProblems(checkLogsReachServerZxid(where, continuity.lastZxid, source.minZxid));
    continuity.requireEpochComplete();

    writer.closeOpenSessions();
    yield* writer.takeOutput();
    this.requireLoadable();
    this.inputs = { chain, voters };
  }

  result(): WrittenTail & TailInputs {
    if (!this.inputs) throw new Error("the tail was not read to its end");
    return { ...this.writer.result(), ...this.inputs };
  }

  /** Yields the donor's transactions since the seed as bytes of the new log. @returns the state of each log that was read */
  private async *copyDonorLogs(
    logs: readonly NamedFile[],
    continuity: ContinuityCheck,
  ): AsyncGenerator<Buffer, LogFacts[], void> {
    const { donorHost, directories } = this.source;
    const files = { dataLogDir: directories.dataLogDir, ...this.selectLogsSinceSeed(logs) };
    const reading = streamLogs(donorHost, files, (payload, file) => {
      continuity.add(readTxnZxid(payload), file);
      this.writer.add(payload);
    });
    // Each `next` passes some records to the callback above. `for await` would drop the generator's return value.
    for (;;) {
      const progress = await reading.next();
      if (progress.done) return progress.value;
      yield* this.writer.takeOutput();
    }
  }

  /** Reading starts at the seed's last record. If the seed has none, whole logs are read, chosen by their names. */
  private selectLogsSinceSeed(logs: readonly NamedFile[]) {
    const { seedEnd } = this.source;
    if (!seedEnd) return { names: selectLogsToReplay(logs, this.seedZxid), start: undefined };
    const logsSinceSeed = logs.filter(({ name }) => parseFileZxid(name) >= parseFileZxid(seedEnd.log));
    return {
      names: logsSinceSeed.map(({ name }) => name),
      start: { log: seedEnd.log, bytes: seedEnd.offset },
    };
  }

  private async appendLaterTransactions(
    donorZxid: bigint,
    continuity: ContinuityCheck,
  ): Promise<DrainedVoters> {
    const { drainVoters } = this.source;
    if (!drainVoters) return { transactions: [], drained: [] };
    const voters = await drainVoters(donorZxid);
    for (const payload of voters.transactions) {
      continuity.add(readTxnZxid(payload));
      this.writer.add(payload);
    }
    return voters;
  }

  private requireLoadable(): void {
    const { hosts, limits } = this.target;
    const hostNames = hosts.map(({ name }) => name).join(",");
    requireNoProblems(checkTailLoadable(hostNames, limits, this.writer.result()));
  }
}
