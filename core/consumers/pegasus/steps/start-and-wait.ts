/**
 * Starts a Pegasus meta server ("meta") with its edited config.ini, and waits until it is ready (`meta-readiness.ts`), for
 * the steps in `start-meta.ts` and `restart-meta.ts`.
 *
 * A meta exits by itself if it cannot reach ZooKeeper, or if it is to rebuild the metadata but finds existing tables. The
 * wait then fails immediately instead of timing out.
 */
import { askEach, mayBeDown } from "../../../engine/ask";
import { MigrationError } from "../../../engine/errors";
import { waitFor } from "../../../engine/wait";
import { formatAnswer } from "../../../zookeeper/protocol/srvr";
import type { Ensemble } from "../../../zookeeper/server/ensemble";
import { observePortFree } from "../../../zookeeper/server/stop-server";
import { isRecoveryEnabled, readZooKeeperSettings } from "../config";
import { restartService, startService, type Meta } from "../meta-service";
import { getStepMetaServer } from "./context";
import { isStartForRecovery, observeReady, type ProcessState, type StartContext } from "./meta-readiness";
import { ProgressLog } from "./progress-log";

/**
 * The time within which a meta must become leader. This exceeds the session timeout of the largest clusters, because
 * the lock node of a killed meta lives that long.
 */
export const LEAD_TIMEOUT_MS = 120_000;

/** @throws MigrationError if the meta exits, or is not ready in time */
export async function startOrRestartUntilReady(
  context: StartContext,
  processState: ProcessState,
): Promise<void> {
  const meta = getStepMetaServer(context);
  if (!isStartForRecovery(context.params)) await requireRecoveryDisabled(meta);
  switch (processState) {
    case "outdated":
      await restartService(meta);
      break;
    case "stopped":
    case "current":
      // `startService` leaves a running meta alone.
      await startService(meta);
      break;
  }
  await waitUntilReady(context, meta);
}

/**
 * Call this before a meta is started for service. With the flag `recover_from_replica_server`, the meta
 * would abort on becoming the leader.
 * @throws MigrationError if the flag is on
 */
export async function requireRecoveryDisabled({ host, args: { path } }: Meta): Promise<void> {
  const config = await host.readFile(path);
  if (!config || !isRecoveryEnabled(readZooKeeperSettings(config))) return;
  throw new MigrationError(
    "pegasus-recovery-flag-on",
    `${host.name}:${path}: recover_from_replica_server is true, with which the meta server would crash instead of ` +
      "serving. It was not started. Set it to false in that file, and run the same command again.",
  );
}

async function waitUntilReady(context: StartContext, { host, args: { port } }: Meta): Promise<void> {
  const progress = new ProgressLog(context.log);
  const observeStartup = async () => {
    const readiness = await observeReady(context, { toleratesNewerFile: true });
    if (readiness.done) return readiness;
    const { done: hasExited } = await observePortFree({ host, port });
    if (hasExited)
      throw metaExitedError(host.name, readiness.found, await describeEnsembleStatus(context.to));
    progress.show(readiness.found);
    return readiness;
  };
  const observation = await waitFor(observeStartup, { timeoutMs: LEAD_TIMEOUT_MS, everyMs: 500 });
  if (observation.done) return;
  throw new MigrationError(
    "pegasus-meta-not-ready",
    `${host.name}: the meta server is not ready ${LEAD_TIMEOUT_MS / 1000} s after its start (last seen: ${observation.found}). ` +
      "Check its log, fix the cause, and run the same command again.",
  );
}

function metaExitedError(host: string, found: string, ensembleStatus: string): MigrationError {
  return new MigrationError(
    "pegasus-meta-ended",
    `${host}: the meta server ended by itself after it was started (last seen: ${found}). The last lines of its log say why: ` +
      `ERR_TIMEOUT means an ensemble that it cannot reach${ensembleStatus}; \`find apps from remote storage\` means a root that ` +
      "somebody filled after it was emptied (the root is the znode that holds Pegasus's metadata, and must be empty for a recovery). " +
      "You need not empty it yourself: the next run or a rollback does. Fix the cause, and run the same command again.",
  );
}

/** Formats the state of each server, such as ` (now: zk-new1 follower 3.7.1, zk-new2 unreachable, …)`. */
async function describeEnsembleStatus({ servers }: Ensemble): Promise<string> {
  const answers = await askEach(servers, async (server) =>
    formatAnswer(await server.status({ quick: true })),
  );
  const states = answers.map(([{ name }, answer]) => {
    if (answer.state === "known") return `${name} ${answer.value}`;
    return mayBeDown(answer) ? `${name} unreachable` : `${name} unknown: ${answer.reason}`;
  });
  return ` (now: ${states.join(", ")})`;
}
