/** Blocks a running server's connections to an ensemble that is serving. Inserts wait, while SELECTs continue. */
import { z } from "zod";
import { isTakenOut, MigrationError } from "../../../engine/errors";
import type { Observation, Step } from "../../../engine/step";
import { waitFor } from "../../../engine/wait";
import { sideParam } from "../../../zookeeper/steps/definition/define-step";
import { runServiceCommand } from "../../steps/service";
import { serverOf } from "../asked-server";
import { addBlock, isBlocked, removeBlock, type Block } from "../block";
import { connected } from "../../connected";
import type { ReplicaServerFacts } from "../observe";
import { query } from "../query";
import { isStopped } from "./stop-server";
import { defineClickHouseStep, type Context, type Subject } from "./define";

/** `uid` is the user that ClickHouse runs as. */
const params = z.object({ side: sideParam, uid: z.int().min(1) });
type Params = z.output<typeof params>;

export function blockServerStep(subject: Subject, { name }: ReplicaServerFacts, block: Params): Step {
  const id = `block ${subject.consumer.name} ${name} from the ${block.side}`;
  return blockServer.step(subject, { id, host: name, params: block, lasting: true });
}

/** An idle session notices the block with its next ping, after a third of `operation_timeout_ms`. */
const DISCONNECT_TIMEOUT_MS = 30_000;

export const blockServer = defineClickHouseStep({
  kind: "ck.block",
  role: "fence",
  params,
  describe({ params: { side } }) {
    const connections = `ClickHouse's connections to the ${side === "source" ? "old" : "new"} servers`;
    return { action: `block ${connections} (firewall)`, undo: `unblock ${connections}` };
  },
  async observe(context) {
    return (await isBlocked(blockOf(context)))
      ? disconnected(context)
      : { done: false, found: "no firewall rules" };
  },
  async apply(context) {
    const { uid, side } = context.params;
    await addBlock(blockOf(context), uid, context.runtime.ensemble(side).addresses);
    // Any ZooKeeper request makes the blocked connection fail immediately. The query's result is irrelevant.
    await query(serverOf(context), "SELECT count() FROM system.zookeeper WHERE path = '/'", 250).catch(
      (error: unknown) => {
        if (!(error instanceof MigrationError)) throw error;
      },
    );
    await waitFor(() => disconnected(context), { timeoutMs: DISCONNECT_TIMEOUT_MS });
  },
  async undo(context) {
    const { host, consumer } = context;
    await removeBlock(blockOf(context));
    // If a reboot cleared the rules, the server was stopped instead and must be started again.
    if ((await isStopped(context)).done) await runServiceCommand(host, consumer.restart);
  },
  canSkipUndo: async ({ step }, failure) => isTakenOut(failure, step.host),
});

async function disconnected({ host, runtime, params: { side, uid } }: Context<Params>): Promise<Observation> {
  const { isFrom, found } = await connected(
    host,
    { from: runtime.ensemble(side), to: { addresses: [] } },
    uid,
  );
  return { done: !isFrom, found: isFrom ? `still ${found}` : "blocked" };
}

function blockOf({ host, runtime: { migration }, consumer, params: { side } }: Context<Params>): Block {
  return { host, migration, consumer: consumer.name, side };
}
