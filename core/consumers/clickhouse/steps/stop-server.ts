/**
 * Stops a server before the data moves. If the ensemble that is left goes on serving others, nothing else would end the
 * server's writes.
 */
import { isTakenOut } from "../../../engine/errors";
import type { Observation, Step } from "../../../engine/step";
import { defineStep } from "../../../zookeeper/define-step";
import type { Endpoint, HostAccess } from "../../../transports/contract";
import { isListening } from "../../../transports/sockets";
import { loginArgs } from "../asked-server";
import type { ClickHouseArgs } from "../args";
import type { ReplicaServerFacts } from "../observe";

interface Args {
  /** The user's commands. */
  readonly stop: string;
  readonly restart: string;
  /** HTTP port. The server listens on it while it runs. */
  readonly port: number;
}

export function stopServerStep(desired: ClickHouseArgs, { name }: ReplicaServerFacts): Step {
  return stopServer.step({
    id: `stop ${desired.name} ${name}`,
    host: name,
    args: { stop: desired.stop, restart: desired.restart, port: loginArgs(desired).port },
    says: "stop ClickHouse",
    undo: "start ClickHouse",
    lasting: true,
  });
}

export const stopServer = defineStep<Args>({
  kind: "ck.stop",
  observe: ({ host, args }) => isStopped({ host, port: args.port }),
  async apply({ host, args }) {
    await host.command(args.stop, [], { timeoutMs: SERVICE_TIMEOUT_MS });
  },
  async undo({ host, args }) {
    await host.command(args.restart, [], { timeoutMs: SERVICE_TIMEOUT_MS });
  },
  canSkipUndo: async ({ step }, failure) => isTakenOut(failure, step.host),
});

/** For a command that stops or restarts a server. */
export const SERVICE_TIMEOUT_MS = 120_000;

export async function isStopped(server: Endpoint<HostAccess>): Promise<Observation> {
  const done = !(await isListening(server));
  return { done, found: done ? "not running" : `listens on port ${server.port}` };
}
