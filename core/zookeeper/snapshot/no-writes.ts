/**
 * Waits until nobody writes to an origin that keeps serving other clients. If a consumer did not pause, the copied
 * files would not have what it writes during the copy.
 */
import { showZxid } from "../files/file-name";
import { MigrationError } from "../../engine/errors";
import type { Step } from "../../engine/step";
import { waitFor } from "../../engine/wait";
import { defineStep, runsOnce } from "../define-step";
import { askPatiently, formatAnswer } from "../ask";
import type { MoveArgs, MoveFacts } from "./move";

interface Args {
  readonly clientPort: number;
  /** How long there must be no write. */
  readonly unchangedMs: number;
  readonly timeoutMs: number;
}

export interface NoWrites {
  /** Of the last write. */
  readonly zxid: string;
}

export function noWritesStep({ origin }: MoveArgs, { from }: MoveFacts): Step {
  return noWrites.step({
    host: from.name,
    args: { clientPort: origin.clientPort, unchangedMs: 2000, timeoutMs: 60_000 },
    says: "wait until the last zxid stands still",
  });
}

export const noWrites = defineStep<Args, NoWrites>({
  kind: "zk.noWrites",
  id: "origin stands still",
  observe: runsOnce("the zxid stood still", "not watched yet"),
  async apply({ host, args }) {
    let last: { zxid: bigint; since: number } | undefined;
    const observation = await waitFor(
      async () => {
        const answer = await askPatiently({ host, port: args.clientPort });
        if (answer.kind !== "serving") {
          // The other servers may take writes meanwhile. So the wait begins again when this one is back.
          last = undefined;
          return { done: false, found: formatAnswer(answer) };
        }
        const { zxid } = answer;
        if (last?.zxid !== zxid) last = { zxid, since: performance.now() };
        const done = performance.now() - last.since >= args.unchangedMs;
        return { done, found: `zxid ${showZxid(zxid)}` };
      },
      { timeoutMs: args.timeoutMs },
    );
    if (!last)
      throw new MigrationError(
        `${host.name}: the server does not serve (${observation.found}), so it cannot show whether somebody still writes. ` +
          "Check its log, and run the same command again.",
      );
    if (observation.done) return { zxid: last.zxid.toString() };
    throw new MigrationError(
      `${host.name}: the zxid keeps changing (${observation.found}): somebody still writes. ` +
        "Either a pause command had no effect, or the client is not a consumer. ZooKeeper's `cons` command lists the clients.",
    );
  },
});
