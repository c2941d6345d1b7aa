/** Which hosts have had which server ids in a managed ensemble. The records outlive the ensemble's removal. */
import { z } from "zod";
import { ifReachable } from "../../engine/errors";
import type { Host } from "../../host/contract";
import { getMigrationDirectory } from "../../journal/state-directory";

/** An id that was given to a host after the installation, or whose member has left. */
export interface IdRecord {
  readonly id: number;
  readonly address: string;
  /** Whether its host was unreachable when it left, so that it could not be disabled. */
  readonly wasLost: boolean;
  /** Set from before the host gets the id until it leaves. It stays set if the addition is abandoned. */
  readonly isIssued?: true;
}

/** Whether the host may have a server that starts with the recorded id. */
export function mayUseId({ wasLost, isIssued }: IdRecord): boolean {
  return wasLost || isIssued === true;
}

/** Keeps the last record of each id and address. */
export function mergeIdRecords(records: readonly IdRecord[]): IdRecord[] {
  return [...new Map(records.map((record) => [`${record.id} ${record.address}`, record])).values()];
}

const idRecordsSchema = z.array(
  z.object({
    id: z.int().min(1).max(255),
    address: z.string().regex(/^[\w.:%-]+$/),
    wasLost: z.boolean(),
    isIssued: z.literal(true).optional(),
  }),
);

/** Merges the records of the reachable hosts. */
export async function readIdRecords(hosts: readonly Host[], ensembleId: string): Promise<IdRecord[]> {
  const files = await Promise.all(
    hosts.map((host) => ifReachable(host.readFile(getIdRecordsPath(ensembleId)))),
  );
  const records = files.flatMap((file) => {
    try {
      return idRecordsSchema.safeParse(JSON.parse(String(file ?? "[]"))).data ?? [];
    } catch {
      return [];
    }
  });
  // A leaving host's own copy still says that its id is issued.
  return mergeIdRecords([...records, ...records.filter(({ isIssued }) => !isIssued)]);
}

export function getIdRecordsPath(ensembleId: string): string {
  return `${getMigrationDirectory(ensembleId)}/former-members.json`;
}
