/**
 * Cuts the operator off from some ZooKeeper hosts. Their servers keep running, and clients still reach them.
 *
 * The hosts reject SSH rather than drop it, so that the operator notices at once and a crash point costs no timeouts.
 */
import type { LabHost } from "../lab/host";
import type { Lab } from "../lab/lab";
import { groupProcessesByNamespace, tryOrUndefined } from "../lab/processes";
import { runOrThrow } from "../lab/shell";
import { pollUntil } from "../lab/wait";
import { findHeldLock } from "./leftovers";
import { listSideServers, type Side } from "./subject";

export interface Outage {
  readonly side: Side;
  readonly share: "minority" | "majority";
}

export const OUTAGES: readonly Outage[] = [
  { side: "target", share: "minority" },
  { side: "source", share: "minority" },
  { side: "target", share: "majority" },
  { side: "source", share: "majority" },
];

const TABLE = "inet lab_outage";
const UNLOCK_TIMEOUT_MS = 60_000;

/** Describes an outage, for example as `a minority of the target`. */
export function formatOutage({ side, share }: Outage): string {
  return `a ${share} of the ${side}`;
}

/** @param offset the position of the first host, so that different crash points hit different hosts */
export function selectOutageHosts(lab: Lab, { side, share }: Outage, offset: number): LabHost[] {
  const servers = listSideServers(lab, side);
  const quorum = Math.floor(servers.length / 2) + 1;
  const count = share === "majority" ? quorum : servers.length - quorum;
  return servers
    .filter((_, index) => (index + offset) % servers.length < count)
    .map(({ name }) => lab.host(name));
}

export async function blockSsh(host: LabHost): Promise<void> {
  const rule = "type filter hook input priority -20; tcp dport 22 reject with tcp reset;";
  await runOrThrow(host.buildNsenterCommand(["nft", `table ${TABLE} { chain input { ${rule} }; }`]));
}

/** Also ends the SSH sessions that the host still believes to be open, as its TCP keepalive would much later. */
export async function unblockSsh(host: LabHost): Promise<void> {
  const processes = groupProcessesByNamespace().get(host.getPidNamespace() ?? "") ?? [];
  for (const { pid, line } of processes)
    if (/^sshd\S*: root/.test(line)) tryOrUndefined(() => process.kill(pid, "SIGKILL"));
  await runOrThrow(host.buildNsenterCommand(["nft", `delete table ${TABLE}`]));
  await pollUntil(
    `${host.name} has released the lock`,
    async () => (await findHeldLock(host))[0],
    UNLOCK_TIMEOUT_MS,
  );
}
