/**
 * Saves the table settings from the ensemble `from`. With every meta down, these settings are final, and include
 * dropped tables and changes made after the cluster was recorded. If `from` cannot be read, the settings saved from the
 * leading meta are kept. This step is also the last check of what the recovery would lose.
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
  describe: () => ({ action: "save each table's envs from the abandoned ensemble" }),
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
    const unknown = `envs that are unknown, since neither a meta server nor ${namesIn(from).join(", ")} reported them`;
    const lost = [...(left?.lost ?? []), ...findReturning(read), ...(isKnown ? [] : [unknown])];
    if (lost.length > 0 && !consumer.acceptLost) {
      throw new NeedsDecision(
        "pegasus-recovery-would-lose-at-fence",
        `found ${lost.join("; ")}; expected nothing that a recovery does not bring back. ` +
          "To continue without it, set acceptLost: true and run pulumi up. Or run pulumi up with the other side active.",
      );
    }
    if (read.length === 0) say(formatFallback(saved));
    const tables = new Map([...stillUsable(saved), ...read].map((table) => [table.id, table]));
    await saveSettings(runtime, settingsOf(context), { isCurrent: true, tables: [...tables.values()] });
    return { tables: tables.size, fromEnsemble: read.length, lost };
  },
});

/**
 * From an outdated file, keeps only the envs of live tables, because the replicas have newer names and a dropped
 * table's id may be reused.
 */
function stillUsable(saved: SavedSettings | undefined): TableSettings[] {
  if (!saved || saved.isCurrent) return saved?.tables ?? [];
  return saved.tables
    .filter(({ isDropped }) => !isDropped)
    .map(({ id, isDropped, envs }) => ({ id, isDropped, envs }));
}

function formatFallback(saved: SavedSettings | undefined): string {
  const begin = "the abandoned ensemble has no readable envs";
  if (!saved) return `${begin}: tables get those with which their replicas were created`;
  return `${begin}: tables get those ${saved.isCurrent ? "from before the metas stopped" : "of the last move"}`;
}
