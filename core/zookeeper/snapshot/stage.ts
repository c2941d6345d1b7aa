/**
 * Copies the origin's newest snapshot and its logs to the host that folds them, and checks them. We do this while the
 * origin serves. So if the destination could not load them, we find out before the fence.
 */
import { HostUnreachable } from "../../engine/errors";
import type { Step } from "../../engine/step";
import { defineStep, runsOnce } from "../define-step";
import type { Side } from "../side";
import type { CopiedSet } from "./copy-set";
import { copySet, removeStaged } from "./copy-set";
import { stagingOf, targetsOf, type MoveArgs, type MoveFacts } from "./move";
import { limitsOfSide, type ServerLimits } from "./unfit";

interface Args extends ServerLimits {
  /** The server whose files are taken. */
  readonly from: string;
  readonly dataDir: string;
  readonly dataLogDir: string;
  /** Folder on the host that folds. */
  readonly staging: string;
  /** Servers that will load them. */
  readonly to: readonly string[];
  /** Kept in the plan for the rollback, because the origin's version and flags cannot be seen once it is stopped. */
  readonly originLimits: Pick<Side, "version" | "juteMaxBuffer" | "extendedTypes">;
}

export interface Staged extends Pick<CopiedSet, "last" | "settings"> {
  /** Of the last transaction that was staged. */
  readonly lastZxid: string;
  /** The set begins at the very first transaction and has no snapshot. */
  readonly trustEmpty: boolean;
}

export function stageStep(desired: MoveArgs, facts: MoveFacts): Step {
  const { origin, destination, acceptDataLoss } = desired;
  const { dataDir, dataLogDir, version, juteMaxBuffer, extendedTypes } = origin;
  return stage.step({
    host: facts.foldOn.server.name,
    args: {
      from: facts.from.name,
      dataDir,
      dataLogDir,
      staging: stagingOf(facts),
      to: targetsOf(facts),
      ...limitsOfSide(destination, acceptDataLoss),
      originLimits: { version, juteMaxBuffer, extendedTypes },
    },
    says: `stage the newest snapshot and the logs of ${facts.from.name} while it serves, and check them`,
    undo: "remove what was staged",
  });
}

export const stage = defineStep<Args, Staged>({
  kind: "zk.stage",
  id: "stage",
  observe: runsOnce("staged", "not staged yet"),
  async apply({ world, host, args, say }) {
    const staging = { from: world.host(args.from), folders: args, on: host, folder: args.staging };
    const { set, last, settings } = await copySet(staging, { where: args.to.join(","), limits: args });
    for (const note of set.notes) say(note);
    return { lastZxid: set.lastZxid.toString(), trustEmpty: set.trustEmpty, settings, last };
  },
  undo: ({ host, args }) => removeStaged(host, args.staging),
  // Only a folder is left behind. The next run that stages there empties it.
  canSkipUndo: async (_work, failure) => failure instanceof HostUnreachable,
});
