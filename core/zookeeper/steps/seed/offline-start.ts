/**
 * Compacts a staged set into one snapshot by starting a ZooKeeper server offline. The server loads the snapshot,
 * replays the logs and writes a new snapshot before it begins to serve. This runs while the donor serves, so a set that
 * the newer version cannot load is detected before the fence.
 *
 * In a rollback, the offline server shares its host with a production server, so it gets the lowest CPU priority and is
 * the OOM killer's first choice. It listens on a loopback address that no connection uses as its source, because a port
 * cannot be bound at an address where a connection occupies it. The server is killed as soon as it serves, since a
 * minute later it would begin to expire the loaded sessions and delete their ephemerals.
 */
import { MigrationError } from "../../../engine/errors";
import type { Host, Script } from "../../../host/contract";
import { defineScript } from "../../../host/script";
import { findFreePort } from "../../../host/sockets";
import { formatZxid, parseFileName, parseFileZxid } from "../../protocol/files/file-name";
import { getDataFilePath } from "../../server/data/data-directory";

export interface OfflineStart {
  /** The staging directory. */
  readonly folder: string;
  /** The unpacked release to start. */
  readonly home: string;
  readonly runAs: string;
  readonly maxHeap: string;
  readonly juteMaxBuffer: number;
  /** The set begins at the very first transaction and has no snapshot. */
  readonly trustEmpty: boolean;
  /** The zoo.cfg lines without which the server would delete znodes of the set. */
  readonly settings: readonly string[];
  /** The last transaction of the set. The compacted snapshot must be at exactly this zxid. */
  readonly lastZxid: bigint;
}

const COMPACT_TIMEOUT_MS = 900_000;
/**
 * The timeout for launching the offline server. An explicit timeout also gives the command its own shell, instead of
 * the shared shell of `Host.warmUp`, which the server would outlive.
 */
const START_TIMEOUT_MS = 30_000;

/**
 * Compacts the staged files by briefly running a ZooKeeper server on them.
 * @returns the name of the snapshot, see {@link getCompactedPath}
 */
export async function compactOffline(host: Host, options: OfflineStart): Promise<string> {
  const { folder, home, runAs: user, maxHeap, juteMaxBuffer, lastZxid } = options;
  // Stop any offline server that an interrupted run has left running on the same files.
  await host.exec(stopOfflineScript, { folder });
  const port = await findFreePort(host, 20_000 + (process.pid % 20_000));
  // Give the directory to the server's user. From here on, only that user writes to it.
  await host.exec(chownStagingScript, { folder, user });
  const [trustEmpty, settings] = [String(options.trustEmpty), options.settings.join("\n")];
  await host.exec(
    startOfflineScript,
    { user, folder, home, maxHeap, juteMaxBuffer, trustEmpty, port, settings },
    { timeoutMs: START_TIMEOUT_MS },
  );
  const isCompacted = await host.query(awaitSnapshotScript, { folder }, { timeoutMs: COMPACT_TIMEOUT_MS });
  await host.exec(stopOfflineScript, { folder });
  const name = await findCompactedSnapshot(host, folder, lastZxid);
  if (isCompacted && name) return name;
  const errors = await host.query(showOfflineErrorsScript, { user, folder });
  throw new MigrationError(
    "compaction-failed",
    `${host.name}: a temporary ZooKeeper server did not compact the copied files into a snapshot at zxid ${formatZxid(lastZxid)}. Check the host's free memory and disk space, and run the same command again. The server reported: ${errors}`,
  );
}

/** Returns the name of the snapshot at exactly `lastZxid`, if it exists. */
export async function findCompactedSnapshot(
  host: Host,
  folder: string,
  lastZxid: bigint,
): Promise<string | undefined> {
  const names = await host.query(listStagedSnapshotsScript, { folder });
  return names.find((name) => parseFileName(name)?.kind === "snapshot" && parseFileZxid(name) === lastZxid);
}

export function getCompactedPath(folder: string, name: string): string {
  return getDataFilePath(`${folder}/data`, name);
}

type StagingParams = { readonly folder: string };
type StartParams = Pick<OfflineStart, "folder" | "home" | "maxHeap" | "juteMaxBuffer"> & {
  /** `true` or `false`, as Java reads it. */
  readonly trustEmpty: string;
  readonly port: number;
  readonly settings: string;
};

export const chownStagingScript = defineScript<StagingParams & { user: string }>(
  __dirname,
  "scripts/chown-staging.sh",
);
export const startOfflineScript = wrapScriptToRunAsUser(
  defineScript<StartParams>(__dirname, "scripts/start-offline.sh"),
);
export const awaitSnapshotScript = defineScript<StagingParams>(
  __dirname,
  "scripts/await-snapshot.sh",
).returning((output) => output.has("compacted"));
export const stopOfflineScript = defineScript<StagingParams>(__dirname, "scripts/stop-offline.sh");
export const listStagedSnapshotsScript = defineScript<StagingParams>(
  __dirname,
  "scripts/list-staged-snapshots.sh",
).returning((output) => output.all("name"));
const showOfflineErrorsScript = wrapScriptToRunAsUser(
  defineScript<StagingParams>(__dirname, "scripts/show-offline-errors.sh").returning(({ stdout }) =>
    stdout.trim(),
  ),
);

/**
 * Wraps a script so that it runs as `user`, because root must not follow links that the directory's owner may plant.
 */
function wrapScriptToRunAsUser<Params, Result>(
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
