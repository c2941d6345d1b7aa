/** Copies the data of one batch of znodes from the source to the target, for `copy-visitor.ts`. */
import type { MultiOp } from "../protocol/client";
import { planDataWrite, type CopyJob } from "./copy-job";
import type { Identity } from "./namespace";
import type { IsReplaceable } from "./own-writes";
import type { TreeReader } from "./read";
import type { TreeWriter } from "./write";
import { znodeWrittenError } from "./znode-errors";

export interface CopyAccess {
  readonly sourceReader: TreeReader;
  readonly targetReader: TreeReader;
  readonly writer: TreeWriter;
  /** The identities of our sessions on the target, as ACLs name them. */
  readonly identities: readonly Identity[];
  /** @default every znode of the target is */
  readonly isReplaceable?: IsReplaceable;
}

interface WrittenBatch {
  /** The jobs whose znodes were deleted on the source after their metadata was read. Nothing was written for them. */
  readonly vanished: ReadonlySet<CopyJob>;
  /** The number of znodes that the target already had, with other data. */
  readonly changedCount: number;
}

/** Creates or updates the znodes on the target, and sets those of their ACLs that need not wait for the children. */
export async function writeBatch(
  { sourceReader, targetReader, writer, identities, isReplaceable }: CopyAccess,
  jobs: readonly CopyJob[],
): Promise<WrittenBatch> {
  // Data of another length differs anyway, so it is not read from the target.
  const sameSize = jobs.filter(({ source, target }) => target?.stat.dataLength === source.stat.dataLength);
  const [sourceData, targetData] = await Promise.all([
    sourceReader.readDataByPath(jobs.map(({ path }) => path)),
    targetReader.readDataByPath(sameSize.map(({ path }) => path)),
  ]);

  const vanished = new Set<CopyJob>();
  const operations: MultiOp[] = [];
  const aclJobs: CopyJob[] = [];
  for (const job of jobs) {
    const { path } = job;
    const data = sourceData.get(path);
    if (data === undefined) {
      vanished.add(job);
      continue;
    }
    const operation = planDataWrite(job, { source: data, target: targetData.get(path) }, identities);
    if (operation?.kind === "setData" && job.target && isReplaceable) {
      if (!isReplaceable(path, job.target.stat)) throw znodeWrittenError(targetReader.namespace, path);
      // With the version, the write fails if a client has set the znode since it was read.
      operations.push({ ...operation, version: job.target.stat.version });
    } else if (operation) operations.push(operation);
    if (job.aclPlan === "setNow") aclJobs.push(job);
  }
  const aclWrites = aclJobs.map(({ path, source }) => writer.setAcl(path, source.acl));
  await Promise.all([writer.apply(operations), ...aclWrites]);
  return { vanished, changedCount: operations.filter(({ kind }) => kind === "setData").length };
}
