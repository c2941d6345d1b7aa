/**
 * Why a move by snapshot has chosen its donor, which decides whether the other servers' logs must be read too
 * (`tail.ts`), and how a plan stores that.
 */
import { z } from "zod";
import type { MoveFacts } from "../definition/move";

type DonorKind =
  /** The donor leads `from`. */
  | "leader"
  /** The donor does not lead, and was chosen for having the most advanced usable files. No write may be lost. */
  | "mostAdvanced"
  /** The donor was chosen in the same way, and the user has accepted losing the writes that it lacks. */
  | "lossAccepted";

export const storedDonorKindParam = z.enum(["complete", "lossAccepted"]).optional();

type StoredDonorKind = z.output<typeof storedDonorKindParam>;

export function encodeDonorKind({ donorLeads, mayLackWrites }: MoveFacts): StoredDonorKind {
  if (donorLeads) return undefined;
  return mayLackWrites ? "lossAccepted" : "complete";
}

export function decodeDonorKind(stored: StoredDonorKind): DonorKind {
  if (stored === undefined) return "leader";
  return stored === "complete" ? "mostAdvanced" : "lossAccepted";
}
