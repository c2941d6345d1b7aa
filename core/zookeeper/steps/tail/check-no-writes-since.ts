/**
 * Checks that no client wrote to a shared source at any time during the copy. `await-no-writes.ts` watches for only two
 * seconds, and misses a client that writes rarely.
 */
import { z } from "zod";
import { MigrationError } from "../../../engine/errors";
import type { Step } from "../../../engine/step";
import { defineServerStep, createAlwaysApplyObserver } from "../definition/define-step";
import { formatZxid } from "../../protocol/files/file-name";
import type { MoveArgs, MoveFacts } from "../definition/move";
import { awaitNoWrites } from "../fence/await-no-writes";
import { tail } from "./tail";
import { formatWriteList, readServerWrites } from "../../server/writes-since";

export function checkNoWritesSinceStep({ from }: MoveArgs, { donor }: MoveFacts): Step {
  return checkNoWritesSince.step({ server: from.server(donor) }, { params: {} });
}

export const checkNoWritesSince = defineServerStep({
  kind: "zk.checkNoWritesSince",
  id: "check no writes",
  role: "check",
  params: z.object({}),
  describe: () => ({ action: "check for writes made during the copy" }),
  observe: createAlwaysApplyObserver("the zxid stood still", "not checked yet"),
  async apply({ server, result }) {
    const before = BigInt(result(awaitNoWrites).zxid);
    const answer = await server.status();
    if (answer.kind === "serving" && answer.zxid === before) return;
    const { lastZxid: zxid, end } = result(tail);
    const writes = await readServerWrites(server, { zxid, end });
    // A higher zxid is accepted if the logs show no client's write: a stopped consumer's sessions may have expired.
    if (answer.kind === "serving" && writes.state === "absent") return;
    throw new MigrationError(
      "written-during-copy",
      `zxid ${formatZxid(before)} at the fence, ${answer.kind === "serving" ? formatZxid(answer.zxid) : answer.kind} ` +
        `after the copy (${writes.state === "known" ? formatWriteList(writes.value) : "its logs do not tell why"}): somebody still writes there. ` +
        "Find the client by `cons`, and pause it.",
    );
  },
});
