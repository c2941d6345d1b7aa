/**
 * The three ids that discovery uses for one migration. Each is a hash of the addresses of both ensembles
 * (`getMigrationId`). The migration's real id is that of its journal, and it depends on two more things, which the
 * user's arguments do not say:
 * - `predecessors`: how many earlier migrations have moved other data between the same hosts (`series.ts`).
 * - `origin`: the members with which a managed target was first installed.
 *
 * Discovery learns these one after the other, and so needs an id for each stage:
 *
 * | id              | includes                 | names                             | can be computed                     |
 * | --------------- | ------------------------ | --------------------------------- | ----------------------------------- |
 * | cache key       | neither                  | the values cached in this process | without contacting a host           |
 * | saved values id | `predecessors`           | the values saved on the hosts     | once the journals have been counted |
 * | journal id      | `predecessors`, `origin` | the journal and its lock          | once the saved values are read      |
 */
import type { DiscoveredTarget } from "../../zookeeper/discovery/discovered-values";
import { getMigrationId, type IdentifyingArgs } from "../inputs/migration-id";

export function getCacheKey(args: IdentifyingArgs): string {
  return getJournalId(args, { predecessors: undefined, origin: undefined });
}

export function getSavedValuesId(args: IdentifyingArgs, predecessors: number | undefined): string {
  return getJournalId(args, { predecessors, origin: undefined });
}

export function getJournalId(
  args: IdentifyingArgs,
  { predecessors, origin }: Pick<DiscoveredTarget, "predecessors" | "origin">,
): string {
  return getMigrationId({ ...args, target: { ...args.target, origin, predecessors } });
}
