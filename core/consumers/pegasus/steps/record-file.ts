/**
 * The file in which the step in `record-cluster.ts` keeps its record of a Pegasus cluster, on the first meta server's
 * host. An interrupted run may have to begin again at its first step, when the meta servers are already stopped and
 * cannot be asked. The step then finds its record here.
 */
import { z } from "zod";
import type { Host } from "../../../host/contract";
import { createMigrationDirectory, getMigrationDirectory } from "../../../journal/state-directory";
import { readRecord } from "../../../journal/stored-record";
import { recordSchema, type ClusterRecord } from "../record";
import { listDeclaredMetas, type Context } from "./context";

interface RecordFile {
  readonly host: Host;
  readonly path: string;
}

export function locateRecordFile(context: Context): RecordFile {
  const { runtime, consumer } = context;
  const path = `${getMigrationDirectory(runtime.migration)}/${consumer.name}-record.json`;
  const [firstMeta] = listDeclaredMetas(context);
  return { host: runtime.host(firstMeta?.name ?? context.host.name), path };
}

/** Returns the record with the id of the run that wrote it, or undefined if there is no file. */
export async function readSavedRecord({
  host,
  path,
}: RecordFile): Promise<{ readonly run: string; readonly record: ClusterRecord } | undefined> {
  const saved = await readRecord(host, path, {
    schema: z.intersection(recordSchema, z.object({ run: z.string() })),
    ifRemoved:
      "The cluster is then recorded again, or the journal's record is used if the meta servers are stopped.",
  });
  if (!saved) return undefined;
  const { run, ...record } = saved;
  return { run, record };
}

export async function writeRecordFile(
  { host, path }: RecordFile,
  record: ClusterRecord,
  { runtime, run }: Context,
): Promise<void> {
  await createMigrationDirectory(host, runtime.migration);
  await host.writeFile(path, `${JSON.stringify({ ...record, run }, undefined, 2)}\n`, { mode: "0600" });
}
