/** Connections from this machine, without SSH. */
import { once } from "node:events";
import { connect } from "node:net";
import { DialFailed, type Dialler } from "./contract";

/** @param signal destroys the sockets, also while they connect */
export function createDirectDialler(address: string, name = address, signal?: AbortSignal): Dialler {
  return {
    name,
    address,
    dial: async (port, targetAddress = address) => {
      const socket = connect({ port, host: targetAddress, signal });
      try {
        await once(socket, "connect");
        return socket.setNoDelay(true);
      } catch (error) {
        throw new DialFailed(name, "refused", {
          reason: (error as Error).message,
          fix: "Check that the server runs, and that this machine can reach it.",
        });
      }
    },
  };
}
