/**
 * Ends the connections of the clients that wait. This comes after `releaseClientsStep` on every host. Otherwise a
 * client could try a host that still gives no answer, and its kernel tries again only after a second.
 */
import { ifReachable } from "../../engine/errors";
import type { Step } from "../../engine/step";
import { defineStep, runsOnce } from "../define-step";
import type { Server, Side } from "../side";
import { endConnections } from "./port-rule";

interface Args {
  readonly port: number;
}

export function tellClientsStep({ clientPort: port }: Side, server: Server): Step {
  return tellClients.step({
    id: `tell clients of ${server.name}`,
    host: server.name,
    args: { port },
    says: "tell waiting clients that it is stopped",
  });
}

export const tellClients = defineStep<Args>({
  kind: "zk.tellClients",
  observe: runsOnce("told", "not told yet"),
  async apply({ host, args }) {
    // The server was killed. Its connections may still be there while the kernel frees its memory.
    await ifReachable(endConnections({ host, port: args.port }, "connected"));
  },
});
