/**
 * Looks, after a repointing, for damage that the verification of the tables cannot see. After a new ZooKeeper session, bugs in
 * ClickHouse have had two effects:
 *
 * - A server has crashed, and its supervisor has restarted it. We notice that by an uptime that is too short.
 * - A member has dropped out of `system.clusters`. We notice that by comparing with the server's *baseline*, which the move
 *   has recorded before the write pause (`steps/record-servers.ts`).
 */
import { askEach } from "../../engine/ask";
import { formatHostList, formatTruncatedList, MAX_LISTED_HOSTS } from "../../engine/errors";
import { groupBy } from "../../engine/group-by";
import { createInterval } from "../../engine/interval";
import type { Run } from "../../engine/journal";
import { listSteps } from "../../engine/step";
import { waitFor } from "../../engine/wait";
import type { FinishedRepointing } from "../driver";
import type { ClickHouseArgs } from "./args";
import type { ClickHouseServer } from "./query";
import { listServers } from "./server";
import { readClusterMembers, readUptimeSeconds } from "./server-state";
import { getReconnectStepId, reconnect } from "./steps/reconnect";
import { readBaselines, type Baseline } from "./steps/record-servers";
import { stopServer } from "./steps/stop-server";

/** Its `move` and `repointing` are two runs from the journal, each with its plan and the results of its steps. */
type Context = FinishedRepointing<ClickHouseArgs>;

/** `uptime()` is rounded down to whole seconds. */
const UPTIME_TOLERANCE_SECONDS = 2;
/** With cluster discovery, a server drops out with its old session, and registers again shortly afterwards. */
const REJOIN_WAIT = { timeoutMs: 5_000, everyMs: 1_000 };

const RESTART_WARNING =
  "ClickHouse has restarted unexpectedly since the move began. Look for <Fatal> in its error log, and check the " +
  "statements that were running";

/** @returns one warning for each finding, with the servers that share it */
export async function findSideEffects(context: Context): Promise<string[]> {
  const { runtime, consumer, move: moveRun } = context;
  const baselines = readBaselines(moveRun, consumer.name);
  const servers = listServers(context).filter(({ host }) => !runtime.state.downHosts.has(host.name));
  const answers = await askEach(servers, (server) =>
    inspectServer(context, server, baselines.get(server.host.name)),
  );

  const findings: Finding[] = [];
  for (const [{ host }, answer] of answers) {
    const warnings = answer.state === "known" ? answer.value : [describeFailedInspection(answer.reason)];
    for (const warning of warnings) findings.push({ host: host.name, warning });
  }
  return groupBy(findings, ({ warning }) => warning).map(
    (group) => `${formatHostList(group.map(({ host }) => host))}: ${group[0].warning}`,
  );
}

interface Finding {
  readonly host: string;
  readonly warning: string;
}

/** @param baseline undefined if the move has no record of this server, for example because it did not answer */
async function inspectServer(
  context: Context,
  server: ClickHouseServer,
  baseline: Baseline | undefined,
): Promise<string[]> {
  const upSince = findExpectedUpSince(context, server.host.name, baseline);
  const lostMembers = baseline ? await findLostMembers(server, baseline.members) : [];

  const warnings: string[] = [];
  if (upSince !== undefined && (await hasRestartedSince(server, upSince))) warnings.push(RESTART_WARNING);
  if (lostMembers.length > 0) warnings.push(describeLostMembers(lostMembers));
  return warnings;
}

/** Returns the instant since which the server should have been running without a break, or undefined if that is unknown. */
function findExpectedUpSince(
  { move: moveRun, repointing: repointRun }: Context,
  host: string,
  baseline: Baseline | undefined,
): string | undefined {
  const restartedAt = reconnect.findResult(repointRun, getReconnectStepId(host))?.restartedAt;
  if (restartedAt !== undefined) return restartedAt;
  // We may have restarted the server ourselves, in a process that was interrupted before it could record the time.
  if (plansToStop(moveRun, host) || !plansToReload(repointRun, host)) return undefined;
  // The server was only reloaded, so it should have been running since before the write pause.
  return baseline?.recordedAt;
}

function plansToStop({ plan }: Run, host: string): boolean {
  return listSteps(plan).some((step) => step.kind === stopServer.kind && step.host === host);
}

function plansToReload({ plan }: Run, host: string): boolean {
  return listSteps(plan).some(
    ({ id, params }) => id === getReconnectStepId(host) && params["canReload"] === true,
  );
}

/** Compares two durations, so that the server's clock does not matter. */
async function hasRestartedSince(server: ClickHouseServer, since: string): Promise<boolean> {
  const elapsedSeconds = createInterval(since, new Date().toISOString()).seconds;
  return (await readUptimeSeconds(server)) + UPTIME_TOLERANCE_SECONDS < elapsedSeconds;
}

async function findLostMembers(server: ClickHouseServer, recorded: readonly string[]): Promise<string[]> {
  const { lost } = await waitFor(async () => {
    const current = new Set(await readClusterMembers(server));
    const missing = recorded.filter((member) => !current.has(member));
    return { done: missing.length === 0, found: "", lost: missing };
  }, REJOIN_WAIT);
  return lost;
}

function describeLostMembers(members: readonly string[]): string {
  return (
    `system.clusters has lost ${formatTruncatedList(members, MAX_LISTED_HOSTS)} since the move began, so distributed ` +
    "queries leave that out. Unless you have removed it, restart ClickHouse on the missing server, and check system.clusters again"
  );
}

function describeFailedInspection(reason: string): string {
  return `ClickHouse could not be checked for a restart or lost cluster members: ${reason}`;
}
