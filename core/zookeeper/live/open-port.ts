/** Opens a client port that `close-port.ts` has closed. */
import { ifReachable } from "../../engine/errors";
import type { Step } from "../../engine/step";
import { defineStep } from "../define-step";
import { noLogIn, startsOnlyWhileClosed, unmarkClosed } from "../disable";
import type { Server, Side } from "../side";
import type { MoveArgs } from "../snapshot/move";
import { observationOf, isPortClosed, letIn, type PortRule } from "./port-rule";

/**
 * From then on, clients that go over by themselves write there. So the source's own files no longer have everything.
 */
export function openPortStep({ destination, consumersAt }: MoveArgs, server: Server): Step {
  const { clientPort: port, dataLogDir } = destination;
  return openPort.step({
    id: `open ${server.name}`,
    host: server.name,
    args: { port, dataLogDir },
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

interface Args extends PortRule {
  /** Of a server that has followed. From now on it also starts after a reboot. */
  readonly dataLogDir?: string;
}

export const openPort = defineStep<Args>({
  kind: "zk.openPort",
  async observe({ host, args: { port, dataLogDir }, say }) {
    const isLinked = dataLogDir !== undefined && startsOnlyWhileClosed(host, dataLogDir);
    const closed = await ifReachable(Promise.all([isPortClosed({ host, port }), isLinked]));
    if (closed) return observationOf(closed.includes(true), false);
    // The other servers serve without this host, and no later run comes back to it.
    if (dataLogDir !== undefined) {
      say(
        "out of reach, so its server stays closed to clients. " +
          `Once the host is back, remove ${noLogIn(dataLogDir)} there, reboot it, and start the server.`,
      );
    }
    return { done: true, found: "out of reach" };
  },
  async apply({ host, args }) {
    const { port, dataLogDir } = args;
    await Promise.all([
      letIn(host, args),
      dataLogDir !== undefined && unmarkClosed({ host, port }, dataLogDir),
    ]);
  },
});
