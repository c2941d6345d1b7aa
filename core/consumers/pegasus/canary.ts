/**
 * Checks that the metas, the replica servers and ZooKeeper work together. The canary creates a table (`create`), waits
 * until every partition is fully healthy, configures the table (`set_app_envs`) and drops it (`drop`).
 *
 * Each command is verified with `ls -a -d` rather than by its own output. The canary is off by default because it
 * leaves traces: a dropped table's record stays in the metadata, and its replicas stay on disk until the level is
 * `lively` (`server_state::on_config_sync`). A later recovery therefore restores the table, which the verification
 * ignores and the next canary drops again.
 */
import { MigrationError } from "../../engine/errors";
import type { JsonObject } from "../../engine/step";
import { waitFor } from "../../engine/wait";
import type { RuntimeContext } from "../../zookeeper/steps/definition/runtime";
import { formatShellFailure } from "./read/answer";
import { readApps, type App } from "./read/apps";
import { CANARY_PREFIX, isCanary } from "./read/findings";
import { readNodes } from "./read/nodes";
import { queryShell, type ShellLocation } from "./shell";

/**
 * Metas reject unknown keys, so the canary sets a known key to its default value. `default_ttl` is avoided because it
 * crashed every replica server of 2.6.0-SNAPSHOT.
 */
const CANARY_ENV = { key: "manual_compact.disabled", value: "false" };
/** Generous, because the shell's `create` returns only once every partition has its replicas. */
const CREATE_TIMEOUT_SECONDS = 120;
const HEALTH_TIMEOUT_MS = 60_000;
const ALREADY_APPLIED_CODES = ["ERR_APP_EXIST", "ERR_APP_NOT_EXIST", "ERR_APP_DROPPED"];
/** Pegasus's default replica count. The canary uses fewer replicas if fewer servers are alive. */
const MAX_REPLICA_COUNT = 3;

/** @throws MigrationError that names the failed command, or the expected result that did not appear */
export async function runPegasusCanary(
  runtime: RuntimeContext,
  shell: ShellLocation,
  run: string,
): Promise<JsonObject> {
  const cluster = new CanaryClient(runtime, shell);
  await cluster.dropCanaries();
  const name = `${CANARY_PREFIX}${run.replace(/\W/g, "_")}`;
  const replicas = Math.min(MAX_REPLICA_COUNT, await cluster.countAliveNodes());
  try {
    await cluster.runCommand(`create ${name} -p 1 -r ${replicas}`);
    const created = await cluster.waitForTable(name, "one partition, fully healthy", isHealthy);
    await cluster.runCommand(`use ${name}\nset_app_envs ${CANARY_ENV.key} ${CANARY_ENV.value}`);
    await cluster.waitForTable(name, "its configuration", ({ envs }) => envs === 1);
    await cluster.dropCanaries();
    return {
      table: `${name} (${created.id}), created with ${replicas} replicas and dropped again`,
      healthy: `${created.health?.fullyHealthy} of ${created.partitions} partitions`,
      configured: `${CANARY_ENV.key} = ${CANARY_ENV.value}`,
    };
  } catch (error) {
    // Report the first error. A table that cannot be dropped now is dropped by the next canary.
    await cluster.dropCanaries().catch(() => undefined);
    throw error;
  }
}

function isHealthy({ status, partitions, health }: App): boolean {
  return status === "AVAILABLE" && health?.fullyHealthy === partitions;
}

class CanaryClient {
  constructor(
    private readonly runtime: RuntimeContext,
    private readonly shell: ShellLocation,
  ) {}

  /** Drops all canary tables, including those left by interrupted runs or restored by a recovery. */
  async dropCanaries(): Promise<void> {
    const listCanaries = async () =>
      (await this.listTables()).filter((app) => isCanary(app) && app.status !== "DROPPED");
    const found = await listCanaries();
    // `-r 1` keeps the dropped table for a second, the shortest time; the default is a week.
    for (const { name } of found) await this.runCommand(`drop ${name} -r 1`);
    if (found.length === 0) return;
    const formatStatuses = (apps: readonly App[]) =>
      apps.map(({ name, status }) => `${name} is ${status}`).join(", ");
    const observation = await waitFor(
      async () => {
        const remaining = await listCanaries();
        return { done: remaining.length === 0, found: formatStatuses(remaining) };
      },
      { timeoutMs: HEALTH_TIMEOUT_MS, everyMs: 500 },
    );
    if (!observation.done)
      throw new MigrationError(
        "pegasus-canary-not-dropped",
        `the canary table was not dropped: ${observation.found}. It is a temporary table that tests Pegasus after the move. Check the primary meta's log, fix the cause, and run the same command again.`,
      );
  }

  async countAliveNodes(): Promise<number> {
    const answer = await queryShell(this.runtime, this.shell, { command: "nodes -d", read: readNodes });
    if (!answer.ok)
      throw new MigrationError(
        "pegasus-nodes-unreadable",
        `Pegasus's replica servers cannot be listed with nodes -d: ${formatShellFailure(answer.failure)}. ` +
          "Check that a meta server leads, and run the same command again.",
      );
    return answer.value.filter(({ alive }) => alive).length;
  }

  async runCommand(command: string): Promise<void> {
    const answer = await queryShell(this.runtime, this.shell, {
      command,
      read: () => undefined,
      timeoutSeconds: CREATE_TIMEOUT_SECONDS,
    });
    // Treat "already exists" and "already dropped" as success: an earlier attempt worked, and only its reply was lost.
    if (
      answer.ok ||
      (answer.failure.kind === "server-error" && ALREADY_APPLIED_CODES.includes(answer.failure.code))
    )
      return;
    const commandLine = command.replaceAll("\n", "; ");
    throw new MigrationError(
      "pegasus-canary-refused",
      `a command on Pegasus's canary table has failed: ${commandLine}: ${formatShellFailure(answer.failure)}. ` +
        "Check the primary meta's log, fix the cause, and run the same command again.",
    );
  }

  async waitForTable(name: string, expected: string, isExpected: (app: App) => boolean): Promise<App> {
    let seen: App | undefined;
    const observation = await waitFor(
      async () => {
        seen = (await this.listTables()).find((app) => app.name === name && app.status !== "DROPPED");
        return {
          done: seen !== undefined && isExpected(seen),
          found: seen ? formatApp(seen) : "no such table",
        };
      },
      { timeoutMs: HEALTH_TIMEOUT_MS, everyMs: 500 },
    );
    if (observation.done && seen) return seen;
    throw new MigrationError(
      "pegasus-canary-timeout",
      `the canary table ${name}: found ${observation.found} after ${HEALTH_TIMEOUT_MS / 1000} s; expected ${expected}. ` +
        "Check the primary meta's log, fix the cause, and run the same command again.",
    );
  }

  private async listTables(): Promise<readonly App[]> {
    const answer = await queryShell(this.runtime, this.shell, { command: "ls -a -d", read: readApps });
    if (answer.ok) return answer.value;
    throw new MigrationError(
      "pegasus-tables-unreadable",
      `Pegasus's tables cannot be listed with ls -a -d: ${formatShellFailure(answer.failure)}. ` +
        "Check that a meta server leads, and run the same command again.",
    );
  }
}

function formatApp({ status, partitions, envs, health }: App): string {
  return `${status}, ${health?.fullyHealthy ?? "?"} of ${partitions} partitions fully healthy, ${envs} envs`;
}
