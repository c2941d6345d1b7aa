/** Lists ZooKeeper client connections as the kernel of a lab host reports them. */
import { ZK_CLIENT_PORT } from "../../lab/layout";
import type { LabHost } from "../../lab/host";

/** Returns the distinct addresses of the ZooKeeper servers that the host is connected to. */
export async function listConnectedServers(host: LabHost): Promise<string[]> {
  const peers = await listEstablishedConnections(host, `dport = :${ZK_CLIENT_PORT}`);
  return [...new Set(peers.map(({ peer }) => peer))].sort();
}

async function listEstablishedConnections(host: LabHost, filter: string): Promise<{ peer: string }[]> {
  const { code, stdout, stderr } = await host.exec([
    "/usr/bin/ss",
    "-Htn",
    "state",
    "established",
    ...filter.split(" "),
  ]);
  if (code !== 0) throw new Error(`${host.name}: ss: ${stderr}`);
  return stdout
    .split("\n")
    .filter(Boolean)
    .map((line) => ({
      peer: (line.trim().split(/\s+/)[3] ?? "").replace(/:\d+$/, "").replace(/^\[::ffff:|\]$/g, ""),
    }));
}
