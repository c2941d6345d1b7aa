/** Opens a client port that `close-port.ts` has closed. */
import { ifReachable } from "../../engine/errors";
import type { Step } from "../../engine/step";
import { defineStep } from "../../step-kind";
import type { Server, Side } from "../side";
import type { MoveDesired } from "../snapshot/move";
import { findingOf, isPortClosed, letIn, type PortRule } from "./port-rule";

/**
 * From then on, clients that go over by themselves write there. So the source's own files no longer have everything.
 */
export function openPortStep({ destination, consumersAt }: MoveDesired, server: Server): Step {
  const { clientPort: port } = destination;
  return openPort.step({
    id: `open ${server.name}`,
    host: server.name,
    args: { port },
    says: `let clients in on port ${port}`,
    pointOfNoReturn: consumersAt ? true : undefined,
  });
}

/** Clients may connect again. Since no server runs there, they are refused at once and try the next address. */
export function releaseClientsStep({ clientPort: port }: Side, server: Server): Step {
  return openPort.step({
    id: `release ${server.name}`,
    host: server.name,
    args: { port, silent: true },
    says: "let waiting clients go over",
  });
}

export const openPort = defineStep<PortRule>({
  kind: "zk.openPort",
  async look({ host, args }) {
    const isClosed = await ifReachable(isPortClosed({ host, port: args.port }));
    // The other servers serve without this host, and the rule is gone after the host has rebooted.
    return isClosed === undefined ? { done: true, found: "out of reach" } : findingOf(isClosed, false);
  },
  apply: ({ host, args }) => letIn(host, args),
});
