/**
 * Copies the donor's transactions since staging, as one log that continues the snapshot. This is the only copying that
 * happens during the write pause, and its duration depends on the time since staging rather than on the size of the
 * tree.
 */
import { z } from "zod";
import type { Step } from "../../../engine/step";
import {
  defineMoveStep,
  nameParam,
  runsOnce,
  stepIdParam,
  zxidParam,
  type StepContext,
} from "../definition/define-step";
import { sessionsIn } from "../../protocol/files/snapshot";
import { stop, stopId } from "../service/stop";
import { bringTail } from "./bring-tail";
import { compact } from "../seed/compact";
import { fencedLogsParams, toFencedLogsParams, withFencedLogsCheck } from "../fence/fenced-logs";
import { hostsOf, stagingOf, type MoveArgs, type MoveFacts } from "../definition/move";
import { noWrites } from "../fence/no-writes";
import { compactedPath } from "../seed/offline-start";
import { fileNameParam, limitsParam, namesParam } from "../definition/params";
import { stage } from "../seed/stage";
import { limitsOf, unknownTypes } from "../seed/unfit";

export const tailResult = z.object({
  /** The name of the log that the servers received. Absent if nothing was left to copy. */
  log: fileNameParam.optional(),
  /**
   * The zxid of the fence, which is the last transaction of `from`. The logs of the stopped voters have shown that no
   * later write was acknowledged (`fenced-logs.ts`). The records that close the sessions come after this zxid.
   */
  lastZxid: zxidParam,
  /** The destination's last zxid once it has loaded the log. */
  zxid: zxidParam,
  /** The position at which to resume reading the donor's logs to find later writes. */
  end: z.object({ log: fileNameParam, bytes: z.int().min(0) }).optional(),
});

/** Ids of the steps whose results hold the last zxids that `from` reported. */
export const fencedByParam = z.array(stepIdParam);

export function fenceIds({ route, from }: MoveArgs, { reachableFrom }: MoveFacts): string[] {
  return route.fromKeepsServing ? [String(noWrites.id)] : from.only(reachableFrom).servers.map(stopId);
}

export function tailStep(move: MoveArgs, facts: MoveFacts): Step {
  const { donor, compactOn, reachableTo: servers } = facts;
  const limits = limitsOf(move.to, move.acceptDataLoss);
  return tail.step(move, {
    host: compactOn,
    params: { donor, servers, limits, fencedBy: fenceIds(move, facts), ...toFencedLogsParams(move, facts) },
  });
}

export const tail = defineMoveStep({
  kind: "zk.tail",
  id: "tail",
  role: "copy",
  params: z.object({
    donor: nameParam,
    servers: namesParam,
    limits: limitsParam,
    fencedBy: fencedByParam,
    ...fencedLogsParams.shape,
  }),
  result: tailResult,
  describe: ({ params: { donor, servers } }) => ({
    action: `copy the rest of ${donor}'s log to ${servers.join(", ")}; end the sessions in it`,
  }),
  observe: runsOnce("the log is whole", "not copied yet"),
  async apply(context) {
    const { from, to, params, result, say } = context;
    const { last, lastZxid } = result(stage);
    const { host, folder } = stagingOf(context);
    const path = compactedPath(folder, result(compact).name);
    const copy = async () => {
      const brought = await bringTail(
        {
          from: from.server(params.donor).host,
          folders: from,
          last,
          atLeast: reachedBefore(params.fencedBy, context),
        },
        { hosts: hostsOf(to, params.servers), dataLogDir: to.dataLogDir, limits: params.limits },
        {
          after: BigInt(lastZxid),
          sessions: await sessionsIn(path, (await host.readStream(path)) as AsyncIterable<Buffer>),
          unknown: unknownTypes(params.limits),
          now: new Date().getTime(),
        },
      );
      return { brought, lastZxid: brought.originZxid };
    };
    // An ensemble that keeps serving has no stopped servers. `no-writes-since.ts` checks it after the copy.
    const keepsServing = params.fencedBy.includes(String(noWrites.id));
    const { brought } = await (keepsServing ? copy() : withFencedLogsCheck(context, copy));
    for (const note of brought.chain.notes) say(note);
    say(`${brought.records} transactions since it was staged; ${brought.closedSessions} sessions ended`);
    const end = brought.chain.logs.at(-1);
    return {
      log: brought.log,
      lastZxid: brought.originZxid.toString(),
      zxid: brought.lastZxid.toString(),
      end: end && { log: end.name, bytes: end.usedBytes },
    };
  },
});

/** Returns the highest zxid that a server reported just before it was stopped, or once writes had ceased. */
export function reachedBefore(
  fencedBy: readonly string[],
  { resultIfAny }: Pick<StepContext<unknown>, "resultIfAny">,
): bigint | undefined {
  const zxids = fencedBy.flatMap((id) => {
    const zxid = resultIfAny<{ readonly zxid?: string }>(id === noWrites.id ? noWrites : stop, id)?.zxid;
    return zxid === undefined ? [] : [BigInt(zxid)];
  });
  return zxids.reduce<bigint | undefined>((a, b) => (a === undefined || b > a ? b : a), undefined);
}
