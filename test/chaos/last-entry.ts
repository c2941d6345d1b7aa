/** Finds the newest journal line in the lab. It shows where a run was when it was killed. */
import { existsSync, readdirSync } from "node:fs";
import type { Operation } from "../../core/engine/operation";
import { formatOperation } from "../../core/engine/operation";
import { STATE_DIRECTORY } from "../../core/journal/state-directory";
import type { LabHost } from "../lab/host";
import type { Lab } from "../lab/lab";

interface Line {
  readonly at: string;
  readonly event: string;
  readonly step?: string;
  readonly plan?: { readonly operation: Operation };
}

export function describeLastJournalEntry(lab: Lab): string {
  const newest = lab.specs
    .filter(({ role }) => role.endsWith("zookeeper"))
    .flatMap(({ name }) => readLastJournalLines(lab.host(name)))
    .reduce<Line | undefined>((a, b) => (a === undefined || b.at >= a.at ? b : a), undefined);
  if (!newest) return "nothing";
  return [newest.event, newest.step ?? (newest.plan && formatOperation(newest.plan.operation))]
    .filter(Boolean)
    .join(" ");
}

/** The last line of each of the host's journals. */
function readLastJournalLines(host: LabHost): Line[] {
  const directory = host.toMachinePath(STATE_DIRECTORY);
  if (!existsSync(directory)) return [];
  return readdirSync(directory).flatMap((run) => {
    const text = host.readFile(`${STATE_DIRECTORY}/${run}/journal.jsonl`)?.toString();
    const last = text?.trim().split("\n").at(-1);
    return last ? [JSON.parse(last) as Line] : [];
  });
}
