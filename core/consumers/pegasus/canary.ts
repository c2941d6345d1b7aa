/**
 * Checks that the metas, the replica servers and ZooKeeper work together. It creates a table (`create`), waits until
 * every partition is fully healthy, configures the table (`set_app_envs`) and drops it (`drop`).
 *
 * Only what `ls -a -d` shows afterwards counts, not what the commands print. The canary is off by default, because it
 * leaves traces in Pegasus. The record of a dropped table stays in the metadata, and its replicas stay on disk until
 * the level is `lively` (`server_state::on_config_sync`). So a later recovery brings the table back. The next canary
 * drops it again, and the verification ignores it.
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
 * Metas refuse keys that they do not know, so this is a known key with its default value. Not `default_ttl`: it crashed
 * every replica server of 2.6.0-SNAPSHOT.
 */
const ENV = { key: "manual_compact.disabled", value: "false" };
/** `create` waits until every partition has its replicas. */
const CREATE_WITHIN_SECONDS = 120;
const HEALTHY_WITHIN_MS = 60_000;
const HEARD_BEFORE = ["ERR_APP_EXIST", "ERR_APP_NOT_EXIST", "ERR_APP_DROPPED"];
/** The default of Pegasus; fewer if there are fewer servers. */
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

  /** Drops the canaries of this run, of interrupted runs, and those that a recovery brought back. */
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
    // No one else uses this table. So these errors mean that the command was carried out, and its answer was lost.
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
