/**
 * The purposes for which a plan starts a server (`start.ts`), and how a purpose is stored in the step's params. Plans
 * in existing journals have no field for the purpose, so it is encoded in flags.
 */
import { z } from "zod";

export const startParams = z.object({
  /** Whether the server replicates the other ensemble. */
  isReplicating: z.boolean().optional(),
  /** Whether clients may use the server from this start on. A firewall rule that an earlier move has left is then removed. */
  opens: z.boolean().optional(),
  /** Whether the server starts on its own files rather than on a copy. */
  ownFiles: z.boolean().optional(),
  /** Whether the server has no data, and will sync from the running members. */
  withoutData: z.boolean().optional(),
  /** Whether the server has clients that have nothing to do with this run. */
  servesOthers: z.boolean().optional(),
});

export type StartParams = z.output<typeof startParams>;

export const FLAGS_BY_START_PURPOSE = {
  /** A member of a managed ensemble, during an installation or a change. */
  member: {},
  /** Such a member that has no data. */
  emptyMember: { withoutData: true },
  /** The destination of a live move. */
  replica: { isReplicating: true },
  /** The destination of a move by snapshot, if a firewall rule keeps clients out until the commit. */
  closedCopy: { isReplicating: false, opens: false },
  /** The destination of a move by snapshot, if no such rule is possible. */
  openCopy: { isReplicating: false, opens: true },
  /** The destination of a rollback that copies nothing. */
  ownFiles: { ownFiles: true, opens: true },
  /** A server that an earlier run has left stopped, and that is to serve again whatever becomes of this run. */
  backInService: { servesOthers: true },
  /** A server of an existing target that is handed back to its owner. */
  handBack: { opens: true, servesOthers: true },
} satisfies Record<string, StartParams>;

export type StartPurpose = keyof typeof FLAGS_BY_START_PURPOSE;

export function isHandBack({ opens, servesOthers }: StartParams): boolean {
  return Boolean(opens && servesOthers);
}
