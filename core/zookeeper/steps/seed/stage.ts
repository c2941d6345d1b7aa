/**
 * Copies the donor's newest snapshot and its logs to the compaction host, and validates them. This runs while the donor
 * serves, so files that the destination could not load are detected before the fence.
 */
import { z } from "zod";
import { HostUnreachable } from "../../../engine/errors";
import type { Step } from "../../../engine/step";
import {
  defineMoveStep,
  nameParam,
  createAlwaysApplyObserver,
  versionParam,
  zxidParam,
} from "../definition/define-step";
import { copyFileSet, removeStagedFiles, TTL_SETTINGS } from "./copy-file-set";
import { locateStagingDirectory, type MoveArgs, type MoveFacts } from "../definition/move";
import { fileNameParam, limitsParam, namesParam } from "../definition/params";
import { getServerLimits } from "./server-limits";
import { ensureEmptyTreeIsLogged } from "../../server/empty-tree";

const traitsParam = z.object({
  version: versionParam.optional(),
  juteMaxBuffer: z.number(),
  extendedTypes: z.boolean(),
});

export function stageStep(
  move: MoveArgs,
  { donor, compactionHost: compactOn, reachableTo: servers }: MoveFacts,
): Step {
  const { version, juteMaxBuffer, extendedTypes } = move.from;
  const fromTraits = { version, juteMaxBuffer, extendedTypes };
  return stage.step(move, {
    host: compactOn,
    params: { donor, servers, limits: getServerLimits(move.to, move.acceptDataLoss), fromTraits },
  });
}

export const stage = defineMoveStep({
  kind: "zk.stage",
  id: "stage",
  role: "copy",
  params: z.object({
    donor: nameParam,
    /** Names of the destination servers that will load the files. */
    servers: namesParam,
    limits: limitsParam,
    /** The version and limits of `from`, recorded for a later rollback (`earlier-move.ts`). */
    fromTraits: traitsParam,
  }),
  /** The staged files, as later steps need them. See `CopiedSet`. */
  result: z.object({
    /** The zxid of the last staged transaction. */
    lastZxid: zxidParam,
    /** The set begins at the very first transaction and has no snapshot. */
    trustEmpty: z.boolean(),
    // Only known lines are accepted, because other zoo.cfg lines could make the server load other classes or open other
    // directories.
    settings: z.array(z.string().refine((line) => Object.values(TTL_SETTINGS).includes(line))).readonly(),
    last: z.object({ log: fileNameParam, offset: z.int().min(0) }).optional(),
  }),
  describe: ({ params }) => ({
    action: `stage the newest snapshot and the logs of ${params.donor} while it serves, and check them`,
    undo: "remove staged files",
  }),
  observe: createAlwaysApplyObserver("staged", "not staged yet"),
  async apply(context) {
    const { from, params, log: say } = context;
    const { host: on, folder } = locateStagingDirectory(context);
    const donor = from.server(params.donor);
    const isEmptyTree = await ensureEmptyTreeIsLogged(donor);
    const staging = { from: donor.host, directories: from, on, folder, isEmptyTree, log: say };
    const { set, last, settings } = await copyFileSet(staging, {
      where: params.servers.join(","),
      limits: params.limits,
    });
    for (const note of set.notes) say(note);
    return { lastZxid: set.lastZxid.toString(), trustEmpty: set.trustEmpty, settings, last };
  },
  undo: (context) => removeStagedFiles(context.host, locateStagingDirectory(context).folder),
  // The undo may skip an unreachable host, because only the staging directory is left behind, and it is removed later.
  canSkipUndo: async (_context, failure) => failure instanceof HostUnreachable,
});
