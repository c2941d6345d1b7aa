/**
 * Describes the older data on which an ensemble is planned to restart, and chooses the epoch that this data gets.
 * `steps.ts` explains the restart. The description is stored in the plan, where later runs read it too.
 */
import { z } from "zod";
import { getEpoch, maxZxid } from "../../protocol/files/zxid-order";
import { zxidParam } from "../definition/define-step";
import { namesParam } from "../definition/params";

/**
 * The data has one of two sources:
 *
 * | source                         | `donors`          | `restores`    |
 * | ------------------------------ | ----------------- | ------------- |
 * | the files of surviving servers | their names       | absent        |
 * | the user's backup file         | empty             | the file's id |
 */
export const olderDataSchema = z.object({
  /** The servers whose files may be used. The server with the most advanced files is chosen when the data is copied. */
  donors: namesParam,
  /** The id that `getRestoreId` gives to the backup file. */
  restores: z.string().optional(),
  /**
   * The unreachable members that the user has vouched are switched off. No step reads this. If the restart is
   * interrupted, the next run asks for consent for these hosts too, although zoo.cfg may no longer list them.
   */
  lost: namesParam.optional(),
  /** The last transaction in the data. */
  zxid: zxidParam,
  /**
   * The last write of a client that the data includes, if the donors' logs show one. No step reads this. A resumed rollback
   * needs it to describe what is lost, when the restart may already have replaced those logs.
   */
  lastWrite: z.object({ zxid: zxidParam, timeMs: z.number(), isReplicated: z.boolean() }).optional(),
  /** The lowest epoch that the data may get, see {@link chooseRestartEpoch}. */
  epoch: z.int().min(1),
});

export type OlderData = z.output<typeof olderDataSchema>;

/**
 * How many epochs the data skips. Clients may have seen epochs that no reachable host knows of: each election adds one,
 * and each live move 1000. This is far more than those can amount to.
 */
const EPOCH_MARGIN = 10_000n;

/** @param knownZxids every zxid that a client may have seen, on either ensemble */
export function chooseRestartEpoch(knownZxids: readonly (bigint | undefined)[]): number {
  return Number(getEpoch(maxZxid(knownZxids)) + EPOCH_MARGIN);
}

/** Returns a number that every restart on older data raises. An election raises the epoch by only one, so it rarely changes this number. */
export function getDataGeneration(zxid: bigint): number {
  return Number(getEpoch(zxid) / EPOCH_MARGIN);
}

/** The planned epoch is used unless the data has reached it since, as when a run starts over after its servers served. */
export function keepOrRaiseEpoch(plannedEpoch: bigint, lastZxid: bigint): bigint {
  const dataEpoch = getEpoch(lastZxid);
  return plannedEpoch > dataEpoch ? plannedEpoch : dataEpoch + EPOCH_MARGIN;
}
