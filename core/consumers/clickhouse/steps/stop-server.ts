/**
 * Stops a server before the data moves. If the ensemble that is left goes on serving others, nothing else would end the
 * server's writes.
 */
import { z } from "zod";
import { isTakenOut } from "../../../engine/errors";
import type { Observation, Step } from "../../../engine/step";
import { isListening } from "../../../host/sockets";
import { SERVICE_TIMEOUT_MS } from "../../steps/service";
import { portOf } from "../asked-server";
import type { ReplicaServerFacts } from "../observe";
import { defineClickHouseStep, type Context, type Subject } from "./define";

export function stopServerStep(subject: Subject, { name }: ReplicaServerFacts): Step {
  return stopServer.step(subject, {
    id: `stop ${subject.consumer.name} ${name}`,
    host: name,
    params: {},
    lasting: true,
  });
}

export const stopServer = defineClickHouseStep({
  kind: "ck.stop",
  role: "fence",
  params: z.object({}),
  describe: () => ({ action: "stop ClickHouse", undo: "start ClickHouse" }),
  observe: isStopped,
  async apply({ host, consumer }) {
    await host.command(consumer.stop, [], { timeoutMs: SERVICE_TIMEOUT_MS });
  },
  async undo({ host, consumer }) {
    await host.command(consumer.restart, [], { timeoutMs: SERVICE_TIMEOUT_MS });
  },
  canSkipUndo: async ({ step }, failure) => isTakenOut(failure, step.host),
});

export async function isStopped({ host, consumer }: Context): Promise<Observation<never>> {
  const server = { host, port: portOf(consumer) };
  const done = !(await isListening(server));
  return { done, found: done ? "not running" : `listens on port ${server.port}` };
}
