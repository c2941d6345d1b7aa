/** Blocks a running server's connections to an ensemble that is serving. Inserts wait, while SELECTs continue. */
import { z } from "zod";
import { isRemovedHostError, MigrationError } from "../../../engine/errors";
import type { Observation, Step } from "../../../engine/step";
import { waitFor } from "../../../engine/wait";
import { sideParam } from "../../../zookeeper/steps/definition/define-step";
import { runServiceCommand } from "../../steps/service";
import { toClickHouseServer } from "../server";
import { addFirewallBlock, isBlocked, removeFirewallBlock, type FirewallBlock } from "../block";
import { observeEnsembleConnections } from "../../connections";
import type { ReplicaServerFacts } from "../observe";
import { query } from "../query";
import { observeServerStopped } from "./stop-server";
import { defineClickHouseStep, type Context, type Subject } from "./define";

/** `uid` is the user that ClickHouse runs as. */
const params = z.object({ side: sideParam, uid: z.int().min(1) });
type Params = z.output<typeof params>;

export function blockServerStep(subject: Subject, { name }: ReplicaServerFacts, block: Params): Step {
  const id = `block ${subject.consumer.name} ${name} from the ${block.side}`;
  return blockServer.step(subject, { id, host: name, params: block, lasting: true });
}

/**
 * How long to wait for the blocked connections to close. An idle session notices the block only with its next ping,
 * after a third of `operation_timeout_ms`.
 */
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
    return (await isBlocked(toFirewallBlock(context)))
      ? observeDisconnected(context)
      : { done: false, found: "no firewall rules" };
  },
  async apply(context) {
    const { uid, side } = context.params;
    await addFirewallBlock(toFirewallBlock(context), uid, context.runtime.ensemble(side).addresses);
    // Send a ZooKeeper request, so that the blocked connection fails now rather than at the next ping. Ignore the
    // result.
    await query(
      toClickHouseServer(context),
      "SELECT count() FROM system.zookeeper WHERE path = '/'",
      250,
    ).catch((error: unknown) => {
      if (!(error instanceof MigrationError)) throw error;
    });
    await waitFor(() => observeDisconnected(context), { timeoutMs: DISCONNECT_TIMEOUT_MS });
  },
  async undo(context) {
    const { host, consumer } = context;
    await removeFirewallBlock(toFirewallBlock(context));
    // If a reboot cleared the rules, the server was stopped instead and must be started again.
    if ((await observeServerStopped(context)).done) await runServiceCommand(host, consumer.restart);
  },
  canSkipUndo: async ({ step }, failure) => isRemovedHostError(failure, step.host),
});

async function observeDisconnected({
  host,
  runtime,
  params: { side, uid },
}: Context<Params>): Promise<Observation> {
  const { isFrom, found } = await observeEnsembleConnections(
    host,
    { from: runtime.ensemble(side), to: { addresses: [] } },
    uid,
  );
  return { done: !isFrom, found: isFrom ? `still ${found}` : "blocked" };
}

function toFirewallBlock({
  host,
  runtime: { migration },
  consumer,
  params: { side },
}: Context<Params>): FirewallBlock {
  return { host, migration, consumer: consumer.name, side };
}
