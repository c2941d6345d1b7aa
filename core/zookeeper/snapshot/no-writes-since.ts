/**
 * Makes sure that nobody wrote to the origin while it was copied. `no-writes.ts` watches for only two seconds, and
 * misses a client that writes rarely. This check covers the whole time of the copy.
 */
import { showZxid } from "../files/file-name";
import { MigrationError } from "../../engine/errors";
import type { Step } from "../../engine/step";
import { defineStep, runsOnce } from "../define-step";
import { askPatiently } from "../ask";
import { changesAfter } from "./changes-after";
import { formatChanges } from "./ensemble-changes";
import type { Folders } from "./judge-files";
import type { MoveArgs, MoveFacts } from "./move";
import { noWrites } from "./no-writes";
import { tail } from "./tail";

interface Args extends Folders {
  readonly clientPort: number;
}

export function noWritesSinceStep({ origin }: MoveArgs, { from }: MoveFacts): Step {
  const { clientPort, dataDir, dataLogDir } = origin;
  return noWritesSince.step({
    host: from.name,
    args: { clientPort, dataDir, dataLogDir },
    says: "nobody wrote on the origin while it was copied",
  });
}

export const noWritesSince = defineStep<Args>({
  kind: "zk.noWritesSince",
  id: "origin stood still",
  observe: runsOnce("the zxid stood still", "not looked yet"),
  async apply({ host, args, result }) {
    const before = BigInt(result(noWrites).zxid);
    const answer = await askPatiently({ host, port: args.clientPort });
    if (answer.kind === "serving" && answer.zxid === before) return;
    const { lastZxid: zxid, end } = result(tail);
    const changes = await changesAfter(host, args, { zxid, end });
    // A stopped consumer leaves sessions behind, which may expire during the copy.
    if (answer.kind === "serving" && changes?.length === 0) return;
    throw new MigrationError(
      `zxid ${showZxid(before)} at the fence, ${answer.kind === "serving" ? showZxid(answer.zxid) : answer.kind} ` +
        `after the copy (${changes ? formatChanges(changes) : "its logs do not tell why"}): somebody still writes there. ` +
        "Find the client by `cons`, and pause it.",
    );
  },
});
