/** Starts one server. It counts as started when it answers. `joined.ts` checks for a quorum, once all are started. */
import type { Step } from "../../engine/step";
import { defineStep } from "../define-step";
import type { HostAccess } from "../../transports/contract";
import { disableServer } from "../disable";
import type { Server, Side } from "../side";
import { serviceOf, type Service } from "./service";
import { isStarted, startServer } from "./start-server";
import { stopServer } from "./stop-server";

interface Args extends Service {
  /** Whether it is the only server of its ensemble. Absent in journals of earlier releases. */
  readonly alone?: boolean;
}

export function startStep(side: Side & Pick<Service, "follows">, server: Server, says: string): Step {
  return start.step({
    id: `start ${server.name}`,
    host: server.name,
    args: { ...serviceOf(side), follows: side.follows, alone: side.servers.length === 1 },
    says,
    undo: "stop",
    lasting: true,
  });
}

export const start = defineStep<Args>({
  kind: "zk.start",
  observe: ({ host, args }) => isStarted(host, args),
  apply: ({ host, args }) => startServer(host, args),
  undo: ({ host, args }) => disableAndStop(host, args),
});

/** In this order, so that no supervisor starts the server again. */
export async function disableAndStop(host: HostAccess, server: Args): Promise<void> {
  await disableServer(host, { ...server, alone: server.alone ?? false });
  await stopServer(host, server);
}
