/** Reads records from the middle of a transaction log, one small range at a time. */
import { Readable } from "node:stream";
import { drainGenerator } from "../protocol/files/drain";
import { MAX_FIELD_BYTES } from "../protocol/files/jute-stream";
import { createEmptyVerdict, walkLog } from "../protocol/files/log";
import { FRAME_BYTES, type LogEnd } from "../protocol/files/log-end";
import { getDataFilePath } from "../server/data/data-directory";
import type { LogPosition } from "../server/data/walk-logs";
import type { Server } from "../server/ensemble";

/** The bounds of one read. A log is padded with zeros after the last record, so reads are barely larger than expected. */
export const READ_WINDOW_BYTES = { least: 8 * 1024, most: 1024 * 1024 };

export interface LogRecords {
  /** `bytes` is the file offset of the end of each record. */
  readonly records: readonly { readonly payload: Buffer; readonly bytes: number }[];
  /** What follows the last record in the range. */
  readonly end: LogEnd;
  /** Whether the range has shown that the file has no further record. */
  readonly isExhausted: boolean;
}

interface ReadRange {
  readonly length: number;
  /** These bytes, if they have been read already. */
  readonly window?: Buffer;
}

/**
 * Reads one log from `start` up to its end or its first damaged record. Yields undefined if the file does not exist.
 * @param first the size of the first read. @default that of the others
 */
export async function* streamLogRecords(
  server: Server,
  start: LogPosition,
  first?: ReadRange,
): AsyncGenerator<LogRecords | undefined, void, void> {
  const later = { length: READ_WINDOW_BYTES.most / 4 };
  let read = await readLogRecords(server, start, first ?? later);
  for (;;) {
    yield read;
    const last = read?.records.at(-1);
    if (!last || read?.isExhausted) return;
    read = await readLogRecords(server, { log: start.log, bytes: last.bytes }, later);
  }
}

/**
 * Reads the records within `length` bytes from `position`, or one record if that is larger.
 * @returns undefined if the file does not exist
 */
export async function readLogRecords(
  server: Server,
  position: LogPosition,
  { length, window }: ReadRange,
): Promise<LogRecords | undefined> {
  const { log, bytes: start } = position;
  window ??= await server.host.readRange(getDataFilePath(server.ensemble.dataLogDir, log), { start, length });
  if (!window) return undefined;
  const records: LogRecords["records"][number][] = [];
  const { end, usedBytes } = await drainGenerator(
    walkLog(createEmptyVerdict(log, start), Readable.from([window]), (payload, offset) =>
      records.push({ payload, bytes: offset + FRAME_BYTES + payload.length + 1 }),
    ),
  );
  const rest = window.subarray(usedBytes - start);
  const isEndOfFile = window.length < length;
  if (records.length === 0 && !isEndOfFile) {
    const needed = usedBytes - start + FRAME_BYTES + rest.readInt32BE(8) + 1;
    if (needed > length && needed <= MAX_FIELD_BYTES)
      return readLogRecords(server, position, { length: needed + READ_WINDOW_BYTES.least });
  }
  const hasPadding = end.kind === "clean" && rest.length >= FRAME_BYTES;
  return { records, end, isExhausted: records.length === 0 || isEndOfFile || hasPadding };
}
