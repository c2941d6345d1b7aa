/**
 * Copies a server's newest complete snapshot and all later logs to the staging directory on the compaction host, while
 * the server keeps serving. A log that is still being written is copied up to its current end, and `copy-log-tail.ts`
 * copies the rest later.
 */
import { Refusal } from "../../../engine/errors";
import { reportThroughput } from "../../../engine/progress";
import type { Host } from "../../../host/contract";
import { removePath } from "../../../host/safe-paths";
import { defineScript } from "../../../host/script";
import type { LogFacts } from "../../protocol/files/chain-logs";
import type { FileSet } from "../../protocol/files/choose-file-set";
import type { TreeSummary } from "../../protocol/files/tree-summary";
import { OpCode } from "../../protocol/files/txn-types";
import { maxZxid } from "../../protocol/files/zxid-order";
import { getDataFilePath, type DataDirectories } from "../../server/data/data-directory";
import { inspectDataFiles, requireUsableFileSet, type InspectedFiles } from "../../server/data/inspect-files";
import { stopOfflineScript } from "./offline-start";
import { checkTreeLoadable, type ServerLimits } from "./server-limits";

export interface Staging {
  /** The donor's host. */
  readonly from: Host;
  readonly directories: DataDirectories;
  /** The compaction host. `folder` is its staging directory. */
  readonly on: Host;
  readonly folder: string;
  /** Whether the donor's tree is empty, see `DataFileListing.isEmptyTree`. @default false */
  readonly isEmptyTree?: boolean;
  /** Receives progress lines. @default progress is discarded */
  readonly log?: (line: string) => void;
}

/** The copied files, and the position at which to resume reading the donor's last log. */
export interface CopiedSet {
  readonly set: FileSet;
  /** The log with the set's last transaction, and the offset of that transaction. Undefined if the set has no log. */
  readonly last: { readonly log: string; readonly offset: number } | undefined;
  /** The zoo.cfg lines that a server needs to load the set without losing znodes. */
  readonly settings: readonly string[];
}

/** @throws Refusal if the files do not form a complete tree, or if the destination could not load the tree */
export async function copyFileSet(
  staging: Staging,
  to: { readonly where: string; readonly limits: ServerLimits },
): Promise<CopiedSet> {
  const listing = await copyAndValidate(staging);
  const set = requireUsableFileSet({ ...listing, isEmptyTree: staging.isEmptyTree });
  const unfit = listing.tree ? checkTreeLoadable(to.where, to.limits, listing.tree) : [];
  if (unfit.length > 0) throw new Refusal(unfit);
  await trimStagedFiles(staging, set, listing);
  return {
    set,
    last: findLastTxnPosition(set, listing.logs),
    settings: selectTtlSettings(set, listing.tree),
  };
}

/** See {@link CopiedSet.last}. */
export function findLastTxnPosition(set: FileSet, logs: readonly LogFacts[]): CopiedSet["last"] {
  const log = set.logs.at(-1)?.name;
  const offset = logs.find(({ name }) => name === log)?.verdict.lastOffset;
  return log === undefined || offset === undefined ? undefined : { log, offset };
}

/**
 * Enables TTL support only if the set has TTL znodes. Servers need the setting to recognize such znodes, but with it
 * they misread the TTL-like session ids that servers before 3.4.6 issue (ZOOKEEPER-1622). No set contains both.
 */
function selectTtlSettings(set: FileSet, tree: TreeSummary | undefined): string[] {
  const has353Ttls = (tree?.ttls353.count ?? 0) > 0;
  const hasTtls = has353Ttls || (tree?.ttls.count ?? 0) > 0 || set.types.includes(OpCode.createTTL);
  return [
    ...(hasTtls ? ["extendedTypesEnabled=true"] : []),
    ...(has353Ttls ? ["emulate353TTLNodes=true"] : []),
  ];
}

/** Kills any offline server that is still running in the staging directory, and removes the directory. */
export async function removeStagedFiles(on: Host, folder: string): Promise<void> {
  await on.exec(stopOfflineScript, { folder });
  await removePath(on, folder);
}

const MAX_COPY_ATTEMPTS = 3;

/**
 * Copies and validates the files, retrying if the snapshot is ahead of the logs. A leader applies a write once a quorum
 * of the others has synced it, possibly before its own log is synced, and a snapshot taken at that moment would not
 * compact into one exact state.
 */
async function copyAndValidate({
  from,
  directories,
  on,
  folder,
  log = () => undefined,
}: Staging): Promise<InspectedFiles> {
  for (let attemptsLeft = MAX_COPY_ATTEMPTS; ; attemptsLeft--) {
    await removeStagedFiles(on, folder);
    await on.exec(createStagingScript, { folder });
    const listing = await inspectDataFiles(from, directories, async (kind, file, bytes) => {
      await on.writeStream(getStagedPath(folder, kind, file.name), reportThroughput(bytes, file, log), {
        mode: "0600",
      });
    });
    const logged = listing.logs.map(({ verdict }) => verdict.lastZxid ?? 0n);
    const ahead = (listing.tree?.maxZxid ?? 0n) > maxZxid(logged);
    if (!ahead || attemptsLeft === 1) return listing;
  }
}

/**
 * Deletes the staged files that are not in the set, because the offline server would load a rejected snapshot as if it
 * were complete. Truncates each log after its last good record, and the snapshot after its tree, because whether a
 * server can read the snapshot's trailer depends on its settings.
 */
async function trimStagedFiles(
  { on, folder }: Staging,
  set: FileSet,
  listing: InspectedFiles,
): Promise<void> {
  const used = new Map([
    ...(set.snapshot ? [[set.snapshot.name, set.snapshot.treeBytes] as const] : []),
    ...set.logs.map((log) => [log.name, log.usedBytes] as const),
  ]);
  const createPathAndLengthMapper = (kind: "snapshot" | "log") => (file: { readonly name: string }) =>
    [getStagedPath(folder, kind, file.name), String(used.get(file.name) ?? -1)] as const;
  // If a snapshot exists both compressed and uncompressed, the one that was read last is staged.
  const ends = new Map([
    ...listing.snapshots.map(createPathAndLengthMapper("snapshot")),
    ...listing.logs.map(createPathAndLengthMapper("log")),
  ]);
  await on.exec(truncateFilesScript, { args: [...ends].flat() });
}

export const createStagingScript = defineScript<{ folder: string }>(__dirname, "scripts/create-staging.sh");
export const truncateFilesScript = defineScript<{ args: string[] }>(__dirname, "scripts/truncate-files.sh");

/** Staged files are uncompressed, so their names have no .gz or .snappy. */
function getStagedPath(folder: string, kind: "snapshot" | "log", name: string): string {
  const plain = name.replace(/\.(gz|snappy)$/, "");
  return getDataFilePath(`${folder}/${kind === "snapshot" ? "data" : "log"}`, plain);
}
