/**
 * Copies what the origin wrote since staging, as one log that follows the snapshot. This runs after the fence, and
 * nothing else is copied while nobody can write. Its duration depends on the time since staging, not on the size of the
 * tree.
 */
import type { Step } from "../../engine/step";
import type { Work } from "../define-step";
import { defineStep, runsOnce } from "../define-step";
import { sessionsIn } from "../files/snapshot";
import { stop, stopId } from "../service/stop";
import { bringTail } from "./bring-tail";
import type { LogPosition } from "./changes-after";
import { compact } from "./compact";
import { targetsOf, type MoveArgs, type MoveFacts } from "./move";
import { noWrites } from "./no-writes";
import { stage } from "./stage";
import { limitsOfSide, unknownTypes, type ServerLimits } from "./unfit";

interface Args extends ServerLimits {
  /** The server whose files are taken. */
  readonly from: string;
  readonly dataDir: string;
  readonly dataLogDir: string;
  /** Servers that get the log, and their folder for it. */
  readonly to: readonly string[];
  readonly targetLogDir: string;
  /** Ids of the steps whose results tell how far the origin had come. */
  readonly fencedBy: readonly string[];
}

export interface Tail {
  /** Name of the log that the destination got. Absent if nothing was left to copy. */
  readonly log?: string;
  /** The origin's last transaction. The records that end sessions for the destination come after it. */
  readonly lastZxid: string;
  /** The destination's last transaction, once it has loaded the log. */
  readonly zxid: string;
  /** Where to continue reading the origin's logs, to find what was written later. */
  readonly end?: LogPosition;
}

export function tailStep(desired: MoveArgs, facts: MoveFacts): Step {
  const { origin, destination, acceptDataLoss, route } = desired;
  const to = targetsOf(facts);
  return tail.step({
    host: facts.foldOn.server.name,
    args: {
      from: facts.from.name,
      dataDir: origin.dataDir,
      dataLogDir: origin.dataLogDir,
      to,
      ...limitsOfSide(destination, acceptDataLoss),
      targetLogDir: destination.dataLogDir,
      fencedBy: route.fromKeepsServing ? [String(noWrites.id)] : facts.reachableOrigin.map(stopId),
    },
    says: `bring the rest of ${facts.from.name}'s log to ${to.join(", ")}; end the sessions in it`,
  });
}

export const tail = defineStep<Args, Tail>({
  kind: "zk.tail",
  id: "tail",
  observe: runsOnce("the log is whole", "not brought yet"),
  async apply(work) {
    const { world, host, args, result, say } = work;
    const { last, lastZxid } = result(stage);
    const { path } = result(compact);
    const brought = await bringTail(
      { from: world.host(args.from), folders: args, last, atLeast: reachedBefore(args.fencedBy, work) },
      { hosts: args.to.map((name) => world.host(name)), dataLogDir: args.targetLogDir, limits: args },
      {
        after: BigInt(lastZxid),
        sessions: await sessionsIn(path, (await host.readStream(path)) as AsyncIterable<Buffer>),
        unknown: unknownTypes(args),
        now: new Date().getTime(),
      },
    );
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

/** The highest zxid that a server of the origin reported just before it was stopped, or when nobody wrote any more. */
export function reachedBefore(
  fencedBy: readonly string[],
  { result }: Pick<Work<unknown>, "result">,
): bigint | undefined {
  const zxids = fencedBy.flatMap((id) => {
    const { zxid } = result<{ readonly zxid?: string }>(id === noWrites.id ? noWrites : stop, id);
    return zxid === undefined ? [] : [BigInt(zxid)];
  });
  return zxids.reduce<bigint | undefined>((a, b) => (a === undefined || b > a ? b : a), undefined);
}
