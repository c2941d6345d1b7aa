/**
 * Finds the journals of all migrations on a host. If Pulumi's state was lost or the list of hosts has changed, these
 * journals are the only record of where the data is.
 */
import { gatherOrRefuse, ifReachable } from "../../engine/errors";
import { reconstructRuns } from "../../engine/journal";
import { defineScript } from "../../host/script";
import { parseJournals } from "../../journal/remote-journal";
import { STATE_DIRECTORY } from "../../journal/state-directory";
import type { RuntimeContext } from "../../zookeeper/steps/definition/runtime";
import { readHistory, type History } from "../state/history";

export const readJournalsScript = defineScript<{ stateDir: string }>(__dirname, "scripts/read-journals.sh", {
  isShared: true,
}).returning(({ stdout }) =>
  stdout
    .split("\u0001")
    .slice(1)
    .map((part) => {
      const folder = part.slice(0, part.indexOf("\n"));
      return { folder, text: part.slice(folder.length) };
    }),
);

export interface FoundMigration {
  readonly folder: string;
  /** The names of the hosts that have this migration's journal. */
  readonly hosts: readonly string[];
  readonly history: History;
}

/**
 * Returns every migration that has a journal on these hosts. Skips unreachable hosts, so that they cannot block a
 * rollback.
 */
export async function findMigrationsOnHosts(
  runtime: RuntimeContext,
  names: readonly string[],
): Promise<FoundMigration[]> {
  const parts = (await gatherOrRefuse(names.map((name) => readHostJournals(runtime, name)))).flat();
  return [...new Set(parts.map(({ folder }) => folder))].map((folder) => {
    const copies = parts.filter((part) => part.folder === folder);
    const history = readHistory(
      reconstructRuns(
        parseJournals(
          copies.map(({ text }) => text),
          folder,
        ),
      ),
    );
    return { folder, hosts: copies.map(({ name }) => name), history };
  });
}

async function readHostJournals(runtime: RuntimeContext, name: string) {
  const journals = await ifReachable(
    runtime.host(name).query(readJournalsScript, { stateDir: STATE_DIRECTORY }),
  );
  return (journals ?? []).map((journal) => ({ name, ...journal }));
}
