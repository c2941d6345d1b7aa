/** Closes a server's client port in its host's firewall. Clients are refused, or they wait. */
import { HostUnreachable, MigrationError } from "../../engine/errors";
import type { Step } from "../../engine/step";
import { defineStep } from "../define-step";
import { isMarkedClosed, markClosed, unmarkClosed } from "../disable";
import { observeStopped } from "../service/stopped";
import type { Server, Side } from "../side";
import { close, endConnections, observationOf, isPortClosed, letIn, type PortRule } from "./port-rule";

export function closePortStep({ clientPort: port }: Side, server: Server): Step {
  return closePort.step({
    id: `close ${server.name}`,
    host: server.name,
    args: { port },
    says: `refuse clients on port ${port} until the switch (firewall)`,
    undo: "let clients in",
    holdsUntil: `open ${server.name}`,
  });
}

export function holdClientsStep({ clientPort: port }: Side, server: Server): Step {
  return closePort.step({
    id: `hold ${server.name}`,
    host: server.name,
    args: { port, silent: true },
    says: `let clients on port ${port} wait (firewall)`,
    undo: "let them go on",
  });
}

export const closePort = defineStep<PortRule>({
  kind: "zk.closePort",
  async observe({ host, args }) {
    const server = { host, port: args.port };
    const isMarked = args.silent ?? isMarkedClosed(server);
    return observationOf((await Promise.all([isPortClosed(server), isMarked])).every(Boolean), true);
  },
  async apply({ host, args }) {
    await close(host, args);
    if (!args.silent) await markClosed({ host, port: args.port });
  },
  async undo({ world, host, args }) {
    // The server that followed was stopped before. If that failed, clients that know both ensembles would write there.
    if (!args.silent && !(await observeStopped(world, { host, port: args.port })).done)
      throw new MigrationError(`${host.name}: ZooKeeper still runs there, so no client is let in. Stop it.`);
    if (!args.silent) await unmarkClosed({ host, port: args.port });
    await letIn(host, args);
    if (args.silent) await endConnections({ host, port: args.port }, "fin-wait-1");
  },
  // The host may be gone for good, and a reboot removes the rule. Whether the others serve is for `stop.ts` to say.
  canSkipUndo: async ({ args }, failure) => args.silent === true && failure instanceof HostUnreachable,
});
