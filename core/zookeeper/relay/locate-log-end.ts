/**
 * Finds the beginning of a record near the end of a running server's logs, without reading them from the start. A live
 * cutover does this before the write pause (`log-tail.ts`).
 *
 * A log has no index, and is padded with zeros. So the host measures where the padding begins, and we search the bytes
 * before that point for something with the form and the checksum of a record.
 */
import { defineScript } from "../../host/script";
import { findValidRecordOffset } from "../protocol/files/log-end";
import { getDataFilePath, listServerFiles } from "../server/data/data-directory";
import type { LogPosition } from "../server/data/walk-logs";
import type { Server } from "../server/ensemble";
import { READ_SIZE_BYTES, readLogRecords } from "./log-records";

/** How far before the padding the search begins. */
const SEARCH_DISTANCE_BYTES = 64 * 1024;
/** The read extends as far beyond the measured end, so that a record which was being written then is not cut off. */
const SEARCH_READ_BYTES = 2 * SEARCH_DISTANCE_BYTES;
/** `measure-log.sh` may count this much of the padding as data. */
const MEASURE_TOLERANCE_BYTES = 64;

export const measureLogScript = defineScript<{ path: string }>(__dirname, "measure-log.sh").returning(
  (output) => Number(output.first("bytes")),
);

/** @returns undefined if no log has a record */
export async function locateLogEnd(server: Server): Promise<LogPosition | undefined> {
  const { logs } = await listServerFiles(server.host, server.ensemble);
  for (const { name: log } of logs.toReversed()) {
    const nearEnd = await searchLastBytesForRecord(server, log);
    if (nearEnd) return nearEnd;
    const beginning = { log, bytes: 0 };
    if (await hasRecordAt(server, beginning)) return beginning;
  }
  return undefined;
}

/** @returns undefined if the log is too short to need a search, or if the search finds no record that can be trusted */
async function searchLastBytesForRecord(server: Server, log: string): Promise<LogPosition | undefined> {
  const path = getDataFilePath(server.ensemble.dataLogDir, log);
  const usedBytes = await server.host.query(measureLogScript, { path });
  if (Number.isNaN(usedBytes) || usedBytes <= SEARCH_DISTANCE_BYTES) return undefined;

  const searchOffset = usedBytes - SEARCH_DISTANCE_BYTES;
  const content = await server.host.readRange(path, { start: searchOffset, length: SEARCH_READ_BYTES });
  if (!content) return undefined;
  const matchIndex = findValidRecordOffset(content);
  if (matchIndex < 0) return undefined;

  // Trust the match only if records continue from it to the end, because data inside a znode can look like a record.
  const match = { log, bytes: searchOffset + matchIndex };
  const read = await readLogRecords(server, match, {
    length: SEARCH_READ_BYTES - matchIndex,
    alreadyRead: content.subarray(matchIndex),
  });
  if (read.kind === "file missing") return undefined;
  const endOfRecords = read.records.at(-1)?.endOffset ?? 0;
  return endOfRecords >= usedBytes - MEASURE_TOLERANCE_BYTES ? match : undefined;
}

async function hasRecordAt(server: Server, position: LogPosition): Promise<boolean> {
  const read = await readLogRecords(server, position, { length: READ_SIZE_BYTES.min });
  return read.kind !== "file missing" && read.records.length > 0;
}
