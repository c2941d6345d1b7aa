/** What several steps of a move have in their params and results. */
import { z } from "zod";
import { nameParam } from "./define-step";
import { parseFileName } from "../../protocol/files/file-name";

export const namesParam = z.array(nameParam).readonly();

/** The name of a snapshot or a log. It has no slash, so a journal cannot choose the folder. */
export const fileNameParam = z.string().refine((name) => parseFileName(name) !== undefined);

/** See `ServerLimits`. */
export const limitsParam = z.object({
  juteMaxBuffer: z.number(),
  extendedTypes: z.boolean(),
  containers: z.boolean(),
  acceptDataLoss: z.boolean(),
});

/** See `TreeSums`. */
export const treeSums = z.object({ znodes: z.number(), digest: z.string(), aclDigest: z.string() });
