/**
 * The settings of each table: its envs, its name and `atomic_idempotent`. A recovery takes them from a replica's own
 * record, which has the envs of the replica's creation and gets the rest only with the next config sync (Pegasus:
 * `replica::on_config_sync`). So they are saved before the metas stop, restored after a recovery, and compared after
 * every move.
 *
 * Envs decide who may use a table. So their values are never shown, and are not in the journal, which root on any
 * ZooKeeper host can write. They are in a file on each meta's host.
 */
import { z } from "zod";
import { MigrationError } from "../../engine/errors";
import { folderOf, makeFolder } from "../../journal/folder";
import type { RuntimeContext } from "../../zookeeper/steps/definition/runtime";
import { formatShellFailure, type ShellFailure } from "./read/answer";
import type { App } from "./read/apps";
import { envsSchema, getAppEnvs, parseJson, type Envs } from "./read/envs";
import { isCanary } from "./read/judge";
import { askShell, type ShellPlace } from "./shell";

const savedSchema = z.object({
  /** False if the metas have worked since, and could not be asked again. */
  isCurrent: z.boolean(),
  tables: z.array(
    z.object({
      id: z.number(),
      isDropped: z.boolean(),
      envs: envsSchema,
      /** Absent where the replicas know it better. */
      name: z.string().optional(),
      /** Since 2.6. */
      atomicIdempotent: z.boolean().optional(),
    }),
  ),
});

export type SavedSettings = z.infer<typeof savedSchema>;
export type TableSettings = SavedSettings["tables"][number];

/** Whose settings they are, and the hosts that keep them. */
export interface SettingsPlace {
  readonly consumer: string;
  readonly metas: readonly { readonly name: string }[];
}

export function settingsPath({ migration }: RuntimeContext, { consumer }: SettingsPlace): string {
  return `${folderOf(migration)}/${consumer}-tables.json`;
}

export async function saveSettings(
  runtime: RuntimeContext,
  place: SettingsPlace,
  saved: SavedSettings,
): Promise<void> {
  const text = `${JSON.stringify(saved, undefined, 2)}\n`;
  await Promise.all(
    place.metas.map(async ({ name }) => {
      await makeFolder(runtime.host(name), runtime.migration);
      await runtime.host(name).writeFile(settingsPath(runtime, place), text, { mode: "0600" });
    }),
  );
}

/** Undefined if no meta's host has the file. @throws MigrationError if it is damaged */
export async function loadSettings(
  runtime: RuntimeContext,
  place: SettingsPlace,
): Promise<SavedSettings | undefined> {
  const path = settingsPath(runtime, place);
  for (const { name } of place.metas) {
    const file = await runtime.host(name).readFile(path);
    if (!file) continue;
    const saved = parseJson(savedSchema, file.toString("utf8"));
    if (saved) return saved;
    throw new MigrationError(
      "pegasus-saved-envs-damaged",
      `${name}:${path}: found a damaged file; expected the settings of the tables as JSON. ` +
        "Remove it, since each meta's host has a copy, and run the same command again.",
    );
  }
  return undefined;
}

/** Keeps the command for the shell short. */
const TABLES_PER_RUN = 200;

/**
 * Asks the leading meta. It does not tell the envs of dropped tables, so these tables are left out.
 * @param apps as `ls` has just listed them
 * @returns the reason if there is no answer
 */
export async function observeSettings(
  runtime: RuntimeContext,
  shell: ShellPlace,
  apps: readonly App[],
): Promise<TableSettings[] | string> {
  const live = apps.filter((app) => app.status === "AVAILABLE" && !isCanary(app));
  const asked = live.filter(({ envs }) => envs > 0);
  const envs: Envs[] = [];
  while (envs.length < asked.length) {
    const names = asked.slice(envs.length, envs.length + TABLES_PER_RUN).map(({ name }) => name);
    const answer = await askShell(runtime, shell, getAppEnvs(names));
    if (!answer.ok) return `get_app_envs: ${formatWithoutEnvs(answer.failure)}`;
    envs.push(...answer.value);
  }
  const envsOf = new Map(asked.map(({ id }, at) => [id, envs[at]]));
  return live.map(({ id, name, atomicIdempotent }) => ({
    id,
    isDropped: false,
    envs: envsOf.get(id) ?? {},
    name,
    atomicIdempotent,
  }));
}

/** These failures quote lines of the output. */
function formatWithoutEnvs(failure: ShellFailure): string {
  if (failure.kind === "server-error") return failure.code;
  if (failure.kind === "aborted") return `the shell ended early with exit code ${failure.exitCode}`;
  return formatShellFailure(failure);
}

/**
 * A meta that starts writes these by itself: what Ranger says now, and that a change of the replica count is finished
 * (Pegasus: `sync_policies_to_app_envs`, `recover_from_max_replica_count_env`).
 */
const WRITTEN_BY_METAS = ["replica_access_controller.ranger_policies", "max_replica_count.update"];

/** Lists what differs in the tables that both have. Names the envs, but not their values. Pure. */
export function findChangedSettings(
  before: readonly TableSettings[],
  after: readonly TableSettings[],
): string[] {
  const known = new Map(before.map((table) => [table.id, table]));
  return after.flatMap((now) => {
    const was = known.get(now.id);
    if (!was) return [];
    const keys = Object.keys({ ...was.envs, ...now.envs }).filter((key) => !WRITTEN_BY_METAS.includes(key));
    const changes = keys
      .filter((key) => was.envs[key] !== now.envs[key])
      .map((key) => `the env ${key} ${formatChange(was.envs[key], now.envs[key])}`);
    // A server that does not know the setting does not show it, and behaves as if it were off.
    if (was.atomicIdempotent !== undefined && was.atomicIdempotent !== (now.atomicIdempotent ?? false))
      changes.push(`atomic_idempotent was ${was.atomicIdempotent}, is ${now.atomicIdempotent}`);
    return changes.map((change) => `table ${now.name} (${now.id}): ${change}`);
  });
}

function formatChange(before: string | undefined, after: string | undefined): string {
  if (before === undefined) return "is new";
  return after === undefined ? "is gone" : "has another value";
}
