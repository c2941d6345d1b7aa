/**
 * Compacts a staged set into one snapshot, by starting a ZooKeeper server offline on the set. The server loads the
 * snapshot, replays the logs and writes the result as a new snapshot before it serves anybody. We do this while the
 * donor serves. So if the newer version cannot load the set, we find out before the fence.
 *
 * In a rollback, this server runs beside one that serves. So it gets the lowest priority, and the kernel kills it
 * first if memory runs short. It listens only on loopback, at an address that nothing connects from, because a port
 * cannot be bound at an address where a connection uses it. We end it as soon as it serves. A minute later it would
 * begin to expire the sessions that it read, and delete their ephemerals.
 */
import { MigrationError } from "../../../engine/errors";
import type { Host, Script } from "../../../host/contract";
import { freePort } from "../../../host/sockets";
import { parseFileName, showZxid, zxidOf } from "../../protocol/files/file-name";
import { defineScript } from "../../../host/script";
import { dataFilePath } from "../../server/data/data-directory";

export interface OfflineStart {
  /** Where the set was staged. */
  readonly folder: string;
  /** The unpacked release to start. */
  readonly home: string;
  readonly runAs: string;
  readonly maxHeap: string;
  readonly juteMaxBuffer: number;
  /** The set begins at the very first transaction and has no snapshot. */
  readonly trustEmpty: boolean;
  /** Lines of zoo.cfg. Without them, the server would delete znodes of the set. */
  readonly settings: readonly string[];
  /** The last transaction of the set: the snapshot must be of exactly this state. */
  readonly lastZxid: bigint;
}

const COMPACT_TIMEOUT_MS = 900_000;
/** Passing an option keeps the server out of the shell of `Host.warmUp`, which it would outlive. */
const START_TIMEOUT_MS = 30_000;

/** @returns the name of the snapshot, see {@link compactedPath} */
export async function compactOffline(host: Host, options: OfflineStart): Promise<string> {
  const { folder, home, runAs: user, maxHeap, juteMaxBuffer, lastZxid } = options;
  // An interrupted run may have left its server running on the same files.
  await host.exec(stopOfflineScript, { folder });
  const port = await freePort(host, 20_000 + (process.pid % 20_000));
  // The folder belongs to the server's user from here on, so only that user writes to it.
  await host.exec(chownStagingScript, { folder, user });
  const [trustEmpty, settings] = [String(options.trustEmpty), options.settings.join("\n")];
  await host.exec(
    startOfflineScript,
    { user, folder, home, maxHeap, juteMaxBuffer, trustEmpty, port, settings },
    { timeoutMs: START_TIMEOUT_MS },
  );
  const isCompacted = await host.query(awaitSnapshotScript, { folder }, { timeoutMs: COMPACT_TIMEOUT_MS });
  await host.exec(stopOfflineScript, { folder });
  const name = await compactedSnapshot(host, folder, lastZxid);
  if (isCompacted && name) return name;
  const errors = await host.query(showOfflineErrorsScript, { user, folder });
  throw new MigrationError(
    "compaction-failed",
    `${host.name}: the offline start did not compact the files up to zxid ${showZxid(lastZxid)}: ${errors}`,
  );
}

/** The name of the snapshot of exactly `lastZxid`, if there is one. */
export async function compactedSnapshot(
  host: Host,
  folder: string,
  lastZxid: bigint,
): Promise<string | undefined> {
  const names = await host.query(listStagedSnapshotsScript, { folder });
  return names.find((name) => parseFileName(name)?.kind === "snapshot" && zxidOf(name) === lastZxid);
}

export function compactedPath(folder: string, name: string): string {
  return dataFilePath(`${folder}/data`, name);
}

type InFolder = { readonly folder: string };
type StartParams = Pick<OfflineStart, "folder" | "home" | "maxHeap" | "juteMaxBuffer"> & {
  /** `true` or `false`, as Java reads it. */
  readonly trustEmpty: string;
  readonly port: number;
  readonly settings: string;
};

export const chownStagingScript = defineScript<InFolder & { user: string }>(
  __dirname,
  "scripts/chown-staging.sh",
);
export const startOfflineScript = runAsUser(defineScript<StartParams>(__dirname, "scripts/start-offline.sh"));
export const awaitSnapshotScript = defineScript<InFolder>(__dirname, "scripts/await-snapshot.sh").returning(
  (output) => output.has("compacted"),
);
export const stopOfflineScript = defineScript<InFolder>(__dirname, "scripts/stop-offline.sh");
export const listStagedSnapshotsScript = defineScript<InFolder>(
  __dirname,
  "scripts/list-staged-snapshots.sh",
).returning((output) => output.all("name"));
const showOfflineErrorsScript = runAsUser(
  defineScript<InFolder>(__dirname, "scripts/show-offline-errors.sh").returning(({ stdout }) =>
    stdout.trim(),
  ),
);

/** Wraps a script so that it runs as `user`. Root must not follow the links that the folder's owner may plant. */
function runAsUser<Params, Result>(
  script: Script<Params, Result>,
): Script<Params & { user: string }, Result> {
  const wrapper = defineScript<{ user: string; text: string; args: readonly string[] }>(
    __dirname,
    "scripts/run-as-user.sh",
  );
  return {
    ...script,
    render: ({ user, ...params }) => wrapper.render({ user, ...script.render(params as Params) }),
  };
}
