/**
 * A replicating server is reachable only at {@link RESERVED_ADDRESS}, so it must listen on all addresses of its host.
 * The source is checked too, because it replicates in a rollback.
 */
import { ask, isConfirmed, RETHROW_FAILED } from "../../../engine/ask";
import type { Problem } from "../../../engine/errors";
import type { EnsembleArgs } from "../../../zookeeper/config/args";
import { usesTls } from "../../../zookeeper/config/client-ports";
import { findContainerAddress } from "../../../zookeeper/discovery/process";
import { RESERVED_ADDRESS } from "../../../zookeeper/protocol/srvr";
import { getClientPorts } from "../../../zookeeper/server/build-ensemble";
import { askStatus, type Ensemble } from "../../../zookeeper/server/ensemble";

export async function checkReservedAddress(source: Ensemble, target: EnsembleArgs): Promise<Problem[]> {
  const unreached = await Promise.all(
    source.servers.map(async (server) => {
      // A server in a container is reached at the container's own address instead.
      if (isConfirmed(await ask(findContainerAddress(server.endpoint), RETHROW_FAILED))) return [];
      const [usual, reserved] = await Promise.all([
        askStatus(server, { address: server.address }),
        askStatus(server, { address: RESERVED_ADDRESS }),
      ]);
      if (usual.answer?.kind !== "serving" || reserved.answer?.kind === "serving") return [];
      return { where: server.name, message: `the server does not answer at ${RESERVED_ADDRESS}. ${REASON}` };
    }),
  );
  const key = usesTls(getClientPorts(target)) ? "secureClientPortAddress" : "clientPortAddress";
  const bound = target.zooCfg[key] ?? "0.0.0.0";
  const ofTarget = ["0.0.0.0", "::"].includes(bound)
    ? []
    : [
        {
          where: `target.zooCfg.${key}`,
          message: `the target would listen only on ${bound}. ${REASON}`,
          because: `the target listens only on ${bound}`,
        },
      ];
  return [...unreached.flat(), ...ofTarget].map((finding) => ({
    code: "live-reserved-address-closed",
    ...finding,
    fix: "Use strategy snapshot. Or let the server listen on all addresses (no clientPortAddress), and allow the address above in the host's firewall and in sshd's PermitOpen.",
  }));
}

const REASON = `While a server replicates in a live move, it is open only at ${RESERVED_ADDRESS}, to its own host.`;
