/** Keeps a running server from an ensemble that serves. Its inserts wait, and its SELECTs go on. */
import { isTakenOut, MigrationError } from "../../../engine/errors";
import type { ActiveSide } from "../../../engine/operation";
import type { Observation, Step } from "../../../engine/step";
import { waitFor } from "../../../engine/wait";
import { defineStep, type Work } from "../../../zookeeper/define-step";
import { addressesOf, type Side } from "../../../zookeeper/side";
import { loginArgs, serverOf, type LoginArgs } from "../asked-server";
import { addBlock, isBlocked, removeBlock, type Block } from "../block";
import { connected } from "../connected";
import type { ClickHouseArgs } from "../args";
import type { ReplicaServerFacts } from "../observe";
import { query } from "../query";
import { isStopped, SERVICE_TIMEOUT_MS } from "./stop-server";

interface Args extends LoginArgs {
  readonly consumer: string;
  readonly side: ActiveSide;
  /** Of that side, each as `host:port`. */
  readonly servers: readonly string[];
  /** The user that ClickHouse runs as. */
  readonly uid: number;
  /** The user's command. */
  readonly restart: string;
}

export function blockServerStep(
  desired: ClickHouseArgs,
  { name }: ReplicaServerFacts,
  { side, ensemble, uid }: Pick<Args, "side" | "uid"> & { readonly ensemble: Side },
): Step {
  const which = side === "source" ? "old" : "new";
  return blockServer.step({
    id: `block ${desired.name} ${name} from the ${side}`,
    host: name,
    args: {
      ...loginArgs(desired),
      consumer: desired.name,
      side,
      servers: addressesOf(ensemble),
      uid,
      restart: desired.restart,
    },
    says: `block ClickHouse's connections to the ${which} servers (firewall)`,
    undo: `unblock ClickHouse's connections to the ${which} servers`,
    lasting: true,
  });
}

/** An idle session notices with its next ping, after a third of `operation_timeout_ms`. */
const DISCONNECT_TIMEOUT_MS = 30_000;

export const blockServer = defineStep<Args>({
  kind: "ck.block",
  async observe(work) {
    return (await isBlocked(blockOf(work)))
      ? disconnected(work)
      : { done: false, found: "no firewall rules" };
  },
  async apply(work) {
    await addBlock(blockOf(work), work.args.uid, work.args.servers);
    // Any request ends the connection at once. Its answer does not matter.
    await query(serverOf(work), "SELECT count() FROM system.zookeeper WHERE path = '/'", 250).catch(
      (error: unknown) => {
        if (!(error instanceof MigrationError)) throw error;
      },
    );
    await waitFor(() => disconnected(work), { timeoutMs: DISCONNECT_TIMEOUT_MS });
  },
  async undo(work) {
    const { host, args } = work;
    await removeBlock(blockOf(work));
    // A server that has lost its rules by a reboot was stopped instead.
    if ((await isStopped({ host, port: args.port })).done)
      await host.command(args.restart, [], { timeoutMs: SERVICE_TIMEOUT_MS });
  },
  canSkipUndo: async ({ step }, failure) => isTakenOut(failure, step.host),
});

async function disconnected({ host, args }: Work<Args>): Promise<Observation> {
  const { left, found } = await connected(host, { from: args.servers, to: [] }, args.uid);
  return { done: !left, found: left ? `still ${found}` : "blocked" };
}

function blockOf({ host, world: { migration }, args: { consumer, side } }: Work<Args>): Block {
  return { host, migration, consumer, side };
}
