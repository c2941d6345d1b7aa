/**
 * The members of an ensemble, as its servers store them: in zoo.cfg and, from 3.5 on, in the znode /zookeeper/config.
 * Clients may watch that znode (Curator does).
 */
import { joinHostAndPort } from "../../host/host-and-port";
import { assignServerIds, getHostAddress, type EnsembleArgs } from "./args";

type Members = Pick<EnsembleArgs, "hosts" | "myIds" | "installedIds" | "peerPort" | "electionPort">;

/** Builds the zoo.cfg entries for the members, such as `server.1` → `10.0.0.21:3181:4181`. */
export function buildServerEntries(args: Members): Record<string, string> {
  // Sorted by id, so that renaming a host does not change the file.
  const ids = [...assignServerIds(args)].sort(([, a], [, b]) => a - b);
  return Object.fromEntries(
    ids.map(([name, id]) => {
      const address = getHostAddress(args.hosts, name);
      return [`server.${id}`, `${joinHostAndPort(address, args.peerPort)}:${args.electionPort}`];
    }),
  );
}

/** Formats the content of /zookeeper/config as a server with these members writes it (`QuorumMaj.toString`). */
export function formatMembership(args: Members): string {
  const servers = Object.entries(buildServerEntries(args)).map(
    ([key, value]) => `${key}=${value}:participant\n`,
  );
  return `${servers.join("")}version=0`;
}
