/**
 * Saves the tables' settings from the ensemble that is left. Every meta is down, so they are final: they include what
 * was changed after the cluster was recorded, and the dropped tables. If that ensemble does not tell, what the leading
 * meta has said stays saved. This is also the last look at what the recovery would lose.
 */
import type { Direction } from "../../driver";
import { NeedsDecision } from "../../../engine/advice";
import type { Step } from "../../../engine/step";
import { readEdited } from "../../../journal/originals";
import { defineStep, runsOnce } from "../../../zookeeper/define-step";
import { lockPathOf } from "../config";
import { findReturning, observeMetadata, serversOf, type Servers } from "../metadata";
import type { Pegasus } from "../observe";
import { recordIn, type ClusterRecord } from "../record";
import {
  loadSettings,
  saveSettings,
  type SavedSettings,
  type SettingsPlace,
  type TableSettings,
} from "../table-settings";

interface Args extends Servers, SettingsPlace {
  /** Absent if the user has not named it. Then the record has it. */
  readonly root?: string;
  readonly record?: ClusterRecord;
  /** Path of config.ini, which names the lock. */
  readonly path: string;
  readonly acceptLost: boolean;
}

export function saveTableSettingsStep({ desired, facts }: Pegasus, { from }: Direction): Step {
  return saveTableSettings.step({
    id: `save settings of ${desired.name}`,
    host: facts.metas[0]?.name ?? "ops",
    args: {
      ...serversOf(from),
      consumer: desired.name,
      metas: facts.metas.map(({ name }) => ({ name })),
      root: desired.clusterRoot,
      record: facts.record,
      path: desired.configPath,
      acceptLost: desired.acceptLost,
    },
    says: "save each table's envs from the ensemble that is left",
  });
}

export const saveTableSettings = defineStep<Args>({
  kind: "pg.saveSettings",
  observe: runsOnce("saved", "not saved by this process"),
  async apply({ args, host, world, say }) {
    const root = args.root ?? recordIn(args).root;
    const config = await readEdited(
      { host, path: args.path, migration: world.migration },
      "the meta server's config.ini",
    );
    const [left, saved] = await Promise.all([
      observeMetadata(world, { ...args, root, lock: lockPathOf(config, root) }),
      loadSettings(world, args),
    ]);
    const read = left?.tables ?? [];
    const isKnown = read.length > 0 || saved?.isCurrent === true;
    const unknown = `envs that are unknown, since neither a meta server nor ${args.servers.join(", ")} told them`;
    const lost = [...(left?.lost ?? []), ...findReturning(read), ...(isKnown ? [] : [unknown])];
    if (lost.length > 0 && !args.acceptLost) {
      throw new NeedsDecision(
        `found ${lost.join("; ")}; expected nothing that a recovery does not bring back. ` +
          "To go on without it, set acceptLost: true and run pulumi up. Or run pulumi up with the other side active.",
      );
    }
    if (read.length === 0) say(formatFallback(saved));
    const tables = new Map([...stillUsable(saved), ...read].map((table) => [table.id, table]));
    await saveSettings(world, args, { isCurrent: true, tables: [...tables.values()] });
    return { tables: tables.size, fromEnsemble: read.length, lost };
  },
});

/** Of an earlier move, only the envs of live tables: replicas know newer names, and a dropped table's id may be reused. */
function stillUsable(saved: SavedSettings | undefined): TableSettings[] {
  if (!saved || saved.isCurrent) return saved?.tables ?? [];
  return saved.tables
    .filter(({ isDropped }) => !isDropped)
    .map(({ id, isDropped, envs }) => ({ id, isDropped, envs }));
}

function formatFallback(saved: SavedSettings | undefined): string {
  const begin = "the ensemble that is left does not tell the envs";
  if (!saved) return `${begin}: tables get those with which their replicas were created`;
  return `${begin}: tables get those ${saved.isCurrent ? "from before the metas stopped" : "of the last move"}`;
}
