/**
 * Finds the journals of all migrations on some hosts. If Pulumi's state was lost or the list of hosts has changed,
 * these journals are the only record of where the data is.
 */
import { listHostNames } from "../../arguments/hosts";
import { askEach, RETHROW_FAILED, type Answers } from "../../engine/ask";
import { findOwningResource, getStackName, reconstructRuns } from "../../engine/journal";
import { parseJournal } from "../../engine/read-entry";
import type { Host } from "../../host/contract";
import { requireAnyAnswer } from "../../host/reachable";
import { defineScript } from "../../host/script";
import { STATE_DIRECTORY } from "../../journal/state-directory";
import type { RuntimeContext } from "../../zookeeper/steps/definition/runtime";
import { readHistory, type History } from "../state/history";
import { mayInvolveEnsemble, type EnsembleIdentity } from "./recorded-ensembles";

export interface FoundMigration {
  /** The directory of its journal, which is the same on every host. */
  readonly folder: string;
  /** The names of the hosts that have this migration's journal. */
  readonly hosts: readonly string[];
  readonly history: History;
  /** The `project/stack` of the resource that has last managed it. */
  readonly stack: string;
}

/**
 * Returns every migration that has a journal on these hosts. Skips unreachable hosts, so that they cannot block a
 * rollback.
 */
export async function findMigrationsOnHosts(
  runtime: RuntimeContext,
  names: readonly string[],
): Promise<FoundMigration[]> {
  const hosts = names.map((name) => runtime.host(name));
  const answers = await askEach(hosts, readHostJournals, RETHROW_FAILED);
  await requireAnyAnswer(answers, "its journals");
  return mergeJournals(answers.map(([{ name }, fact]) => [name, fact]));
}

/** Like {@link findMigrationsOnHosts}, but leaves out the migrations whose plans name only other ensembles. */
export async function findMigrationsOfEnsemble(
  runtime: RuntimeContext,
  ensemble: EnsembleIdentity,
  names: readonly string[] = listHostNames(ensemble.hosts),
): Promise<FoundMigration[]> {
  const migrations = await findMigrationsOnHosts(runtime, names);
  return migrations.filter((migration) => mayInvolveEnsemble(migration, ensemble));
}

/** One migration's journal, as one host has it. */
interface JournalFile {
  readonly folder: string;
  readonly text: string;
}

export const readJournalsScript = defineScript<{ stateDir: string }>(__dirname, "scripts/read-journals.sh", {
  isShared: true,
}).returning(({ stdout }) => splitJournalFiles(stdout));

export function readHostJournals(host: Host): Promise<JournalFile[]> {
  return host.query(readJournalsScript, { stateDir: STATE_DIRECTORY });
}

/** The script prints each journal after a line with the byte 1 and its directory. */
function splitJournalFiles(stdout: string): JournalFile[] {
  const [, ...sections] = stdout.split("\u0001");
  return sections.map((section) => {
    const folder = section.slice(0, section.indexOf("\n"));
    return { folder, text: section.slice(folder.length + 1) };
  });
}

/**
 * Merges the hosts' copies of each journal, and reads each migration's history from the result.
 * @param answers what {@link readHostJournals} has returned, by host name
 * @param except the folder of a migration to leave out
 */
export function mergeJournals(
  answers: Answers<string, readonly JournalFile[]>,
  except?: string,
): FoundMigration[] {
  const copies = answers.flatMap(([hostName, answer]) =>
    answer.state === "known" ? answer.value.map((file) => ({ hostName, ...file })) : [],
  );
  const folders = new Set(copies.map(({ folder }) => folder).filter((folder) => folder !== except));
  return [...folders].map((folder) => {
    const copiesOfJournal = copies.filter((copy) => copy.folder === folder);
    const entries = [...parseJournal(copiesOfJournal, `${folder}/journal.jsonl`).values()];
    // An owner's `by` lists the URNs of its Pulumi resources.
    const ownerUrn = findOwningResource(entries, "migration")?.by[0];
    return {
      folder,
      hosts: copiesOfJournal.map(({ hostName }) => hostName),
      history: readHistory(reconstructRuns(entries)),
      stack: getStackName(ownerUrn ?? "(unknown)"),
    };
  });
}

/**
 * Whether the migration's finalizing has completed, or its data is back on the source and no standby uses the target.
 */
export function isMigrationOver({ history }: FoundMigration): boolean {
  return history.finalized || (history.isSettledOn("source") && !history.standby);
}
