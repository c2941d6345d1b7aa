/**
 * The purposes for which a plan stops a server (`stop.ts`), and how a purpose is stored in the step's params. Plans in
 * existing journals have no field for the purpose, so it is encoded in three other fields.
 */
import { z } from "zod";
import { zxidParam } from "../definition/define-step";

export type StopPurpose =
  /** The server must accept no more writes, so it is also disabled. An undo starts it again. */
  | "abandon"
  /** Like `abandon`, but the move is committed, so nothing starts the server again. */
  | "retire"
  /** The plan replaces the server's data, and then starts it. */
  | "replace"
  /** The plan starts the server again on the same data. */
  | "plain";

export const STOP_KIND = "zk.stop";

/** This note is shown to the operator, and is also the only mark of the purpose `replace`. */
const DATA_REPLACED_NOTE = "its data is replaced";

export const stopParams = z.object({
  /** The server's state or the reason for the stop, which the step's description shows in parentheses. */
  note: z
    .enum(["leader", "follower", "standalone", "down", "no quorum", "no answer", DATA_REPLACED_NOTE])
    .optional(),
  /** Set for the purpose `retire`. */
  isFinal: z.boolean().optional(),
  /** Set for the purposes `abandon` and `retire`. */
  disable: z.boolean().optional(),
  /** The zxid of the seed that an earlier move gave the server. An undo checks that the server still has that data. */
  seedZxid: zxidParam.optional(),
});

export type StopParams = z.output<typeof stopParams>;

export function encodePurpose(purpose: StopPurpose): StopParams {
  switch (purpose) {
    case "retire":
      return { disable: true, isFinal: true };
    case "abandon":
      return { disable: true };
    case "replace":
      return { note: DATA_REPLACED_NOTE };
    case "plain":
      return {};
  }
}

export function decodePurpose({ note, disable, isFinal }: StopParams): StopPurpose {
  if (isFinal) return "retire";
  if (disable) return "abandon";
  return note === DATA_REPLACED_NOTE ? "replace" : "plain";
}
