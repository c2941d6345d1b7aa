/** Finds the newest journal line in the lab. It shows where a run was when it was killed. */
import { existsSync, readdirSync } from "node:fs";
import type { Operation } from "../../core/engine/operation";
import { formatOperation } from "../../core/engine/operation";
import { STATE_FOLDER } from "../../core/journal/folder";
import type { LabHost } from "../lab/host";
import type { Lab } from "../lab/lab";

interface Line {
  readonly at: string;
  readonly event: string;
  readonly step?: string;
  readonly plan?: { readonly operation: Operation };
}

export function lastEntry(lab: Lab): string {
  const newest = lab.specs
    .filter(({ role }) => role.endsWith("zookeeper"))
    .flatMap(({ name }) => lastLines(lab.host(name)))
    .reduce<Line | undefined>((a, b) => (a === undefined || b.at >= a.at ? b : a), undefined);
  if (!newest) return "nothing";
  return [newest.event, newest.step ?? (newest.plan && formatOperation(newest.plan.operation))]
    .filter(Boolean)
    .join(" ");
}

/** The last line of each of the host's journals. */
function lastLines(host: LabHost): Line[] {
  const folder = host.seenFromOutside(STATE_FOLDER);
  if (!existsSync(folder)) return [];
  return readdirSync(folder).flatMap((run) => {
    const text = host.peek(`${STATE_FOLDER}/${run}/journal.jsonl`)?.toString();
    const last = text?.trim().split("\n").at(-1);
    return last ? [JSON.parse(last) as Line] : [];
  });
}
