/**
 * Saves the tables' settings from the ensemble that is left. Every meta is down, so they are final: they include what
 * was changed after the cluster was recorded, and the dropped tables. If that ensemble does not tell, what the leading
 * meta has said stays saved. This is also the last look at what the recovery would lose.
 */
import { NeedsDecision } from "../../../engine/advice";
import type { Step } from "../../../engine/step";
import { readEdited } from "../../../journal/originals";
import { runsOnce } from "../../../zookeeper/steps/definition/define-step";
import { namesIn } from "../../../zookeeper/server/ensemble";
import { lockPathOf } from "../config";
import { findReturning, observeMetadata } from "../metadata";
import type { Pegasus } from "../observe";
import { loadSettings, saveSettings, type SavedSettings, type TableSettings } from "../table-settings";
import { definePegasusStep, recordedOf, recordedParams, rootIn, settingsOf } from "./define";

export function saveTableSettingsStep(pegasus: Pegasus): Step {
  const id = `save settings of ${pegasus.consumer.name}`;
  return saveTableSettings.step(pegasus, {
    id,
    host: pegasus.facts.metas[0]?.name,
    params: recordedOf(pegasus),
  });
}

export const saveTableSettings = definePegasusStep({
  kind: "pg.saveSettings",
  role: "copy",
  params: recordedParams,
  describe: () => ({ action: "save each table's envs from the ensemble that is left" }),
  observe: runsOnce("saved", "not saved by this process"),
  async apply(context) {
    const { consumer, from, host, runtime, say } = context;
    const root = rootIn(context);
    const config = await readEdited(
      { host, path: consumer.configPath, migration: runtime.migration },
      "the meta server's config.ini",
    );
    const [left, saved] = await Promise.all([
      observeMetadata(from, { root, lock: lockPathOf(config, root) }),
      loadSettings(runtime, settingsOf(context)),
    ]);
    const read = left?.tables ?? [];
    const isKnown = read.length > 0 || saved?.isCurrent === true;
    const unknown = `envs that are unknown, since neither a meta server nor ${namesIn(from).join(", ")} told them`;
    const lost = [...(left?.lost ?? []), ...findReturning(read), ...(isKnown ? [] : [unknown])];
    if (lost.length > 0 && !consumer.acceptLost) {
      throw new NeedsDecision(
        "pegasus-recovery-would-lose-at-fence",
        `found ${lost.join("; ")}; expected nothing that a recovery does not bring back. ` +
          "To go on without it, set acceptLost: true and run pulumi up. Or run pulumi up with the other side active.",
      );
    }
    if (read.length === 0) say(formatFallback(saved));
    const tables = new Map([...stillUsable(saved), ...read].map((table) => [table.id, table]));
    await saveSettings(runtime, settingsOf(context), { isCurrent: true, tables: [...tables.values()] });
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
