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
import { CANARY_PREFIX, isCanary } from "./read/judge";
import { readNodes } from "./read/nodes";
import { askShell, type ShellPlace } from "./shell";

/**
 * Metas reject unknown keys, so the canary sets a known key to its default value. `default_ttl` is avoided because it
 * crashed every replica server of 2.6.0-SNAPSHOT.
 */
const ENV = { key: "manual_compact.disabled", value: "false" };
/** `create` waits until every partition has its replicas. */
const CREATE_WITHIN_SECONDS = 120;
const HEALTHY_WITHIN_MS = 60_000;
const HEARD_BEFORE = ["ERR_APP_EXIST", "ERR_APP_NOT_EXIST", "ERR_APP_DROPPED"];
/** Pegasus's default replica count. The canary uses fewer replicas if fewer servers are alive. */
const REPLICAS = 3;

/** @throws MigrationError that names the failed command, or the expected result that did not appear */
export async function runCanary(
  runtime: RuntimeContext,
  shell: ShellPlace,
  run: string,
): Promise<JsonObject> {
  const cluster = new Cluster(runtime, shell);
  await cluster.dropCanaries();
  const name = `${CANARY_PREFIX}${run.replace(/\W/g, "_")}`;
  const replicas = Math.min(REPLICAS, await cluster.nodesAlive());
  try {
    await cluster.tell(`create ${name} -p 1 -r ${replicas}`);
    const made = await cluster.until(name, "one partition, fully healthy", isHealthy);
    await cluster.tell(`use ${name}\nset_app_envs ${ENV.key} ${ENV.value}`);
    await cluster.until(name, "its configuration", ({ envs }) => envs === 1);
    await cluster.dropCanaries();
    return {
      table: `${name} (${made.id}), created with ${replicas} replicas and dropped again`,
      healthy: `${made.health?.fullyHealthy} of ${made.partitions} partitions`,
      configured: `${ENV.key} = ${ENV.value}`,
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

class Cluster {
  constructor(
    private readonly runtime: RuntimeContext,
    private readonly shell: ShellPlace,
  ) {}

  /** Drops all canary tables, including those left by interrupted runs or restored by a recovery. */
  async dropCanaries(): Promise<void> {
    const left = async () => (await this.tables()).filter((app) => isCanary(app) && app.status !== "DROPPED");
    const found = await left();
    // `-r 1` keeps the dropped table for a second, the shortest time; the default is a week.
    for (const { name } of found) await this.tell(`drop ${name} -r 1`);
    if (found.length === 0) return;
    const names = (apps: readonly App[]) => apps.map(({ name, status }) => `${name} is ${status}`).join(", ");
    const observation = await waitFor(
      async () => {
        const still = await left();
        return { done: still.length === 0, found: names(still) };
      },
      { timeoutMs: HEALTHY_WITHIN_MS, everyMs: 500 },
    );
    if (!observation.done)
      throw new MigrationError(
        "pegasus-canary-not-dropped",
        `after drop: ${observation.found}. Check the primary meta's log.`,
      );
  }

  async nodesAlive(): Promise<number> {
    const answer = await askShell(this.runtime, this.shell, { command: "nodes -d", read: readNodes });
    if (!answer.ok)
      throw new MigrationError("pegasus-nodes-unreadable", `nodes -d: ${formatShellFailure(answer.failure)}`);
    return answer.value.filter(({ alive }) => alive).length;
  }

  async tell(command: string): Promise<void> {
    const answer = await askShell(this.runtime, this.shell, {
      command,
      read: () => undefined,
      timeoutSeconds: CREATE_WITHIN_SECONDS,
    });
    // Only the canary uses this table, so these errors mean that an earlier attempt succeeded and its reply was lost.
    if (answer.ok || (answer.failure.kind === "server-error" && HEARD_BEFORE.includes(answer.failure.code)))
      return;
    const said = command.replaceAll("\n", "; ");
    throw new MigrationError(
      "pegasus-canary-refused",
      `${said}: ${formatShellFailure(answer.failure)}. Check the primary meta's log.`,
    );
  }

  async until(name: string, expected: string, holds: (app: App) => boolean): Promise<App> {
    let seen: App | undefined;
    const observation = await waitFor(
      async () => {
        seen = (await this.tables()).find((app) => app.name === name && app.status !== "DROPPED");
        return { done: seen !== undefined && holds(seen), found: seen ? formatApp(seen) : "no such table" };
      },
      { timeoutMs: HEALTHY_WITHIN_MS, everyMs: 500 },
    );
    if (observation.done && seen) return seen;
    throw new MigrationError(
      "pegasus-canary-timeout",
      `the canary table ${name}: found ${observation.found} after ${HEALTHY_WITHIN_MS / 1000} s; expected ${expected}. ` +
        "Check the primary meta's log.",
    );
  }

  private async tables(): Promise<readonly App[]> {
    const answer = await askShell(this.runtime, this.shell, { command: "ls -a -d", read: readApps });
    if (answer.ok) return answer.value;
    throw new MigrationError("pegasus-tables-unreadable", `ls -a -d: ${formatShellFailure(answer.failure)}`);
  }
}

function formatApp({ status, partitions, envs, health }: App): string {
  return `${status}, ${health?.fullyHealthy ?? "?"} of ${partitions} partitions fully healthy, ${envs} envs`;
}
