/**
 * When a ClickHouse table's metadata is rebuilt, its rows are collected from the disks of all its replicas. One replica's *share*
 * is the set of data parts that are taken from its disk.
 *
 * The rebuild moves all of a replica's parts into the table's directory `detached/`, and attaches the share from there. By then
 * ClickHouse can no longer tell which part was what. So the share is stored beforehand (`held-tables.ts`), together with the names
 * of the other parts in that directory, which must never be attached.
 */
import { z } from "zod";

export const shareSchema = z.object({
  /** Whether this replica is restored before the others. ClickHouse attaches the first replica's parts by itself. */
  isFirst: z.boolean(),
  /** The names of the parts to attach, oldest first. */
  parts: z.array(z.string()),
  /** The number of rows in those parts, for the summary. */
  rows: z.number(),
  /** Parts that merges have replaced, and that the server has not deleted yet. The rebuild deletes them at its end. */
  outdated: z.array(z.string()),
  /** What was in `detached/` before the rebuild. It is left alone. */
  unrelated: z.array(z.string()).default([]),
});

export type Share = z.output<typeof shareSchema>;
