/**
 * The members of an ensemble, as its servers store them: in zoo.cfg and, from 3.5 on, in the znode /zookeeper/config.
 * Clients may watch that znode (Curator does).
 */
import { listHostNames } from "../../arguments/hosts";
import { getHostAddress, assignServerIds, type EnsembleArgs } from "./args";

type Members = Pick<EnsembleArgs, "hosts" | "myIds" | "peerPort" | "electionPort">;

/** Builds the zoo.cfg entries for the members, such as `server.1` → `10.0.0.21:3181:4181`. */
export function buildServerEntries(args: Members): Record<string, string> {
  const ids = assignServerIds(args);
  return Object.fromEntries(
    listHostNames(args.hosts).map((name) => {
      const address = getHostAddress(args.hosts, name);
      const bracketed = address.includes(":") ? `[${address}]` : address;
      return [`server.${ids.get(name)}`, `${bracketed}:${args.peerPort}:${args.electionPort}`];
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
