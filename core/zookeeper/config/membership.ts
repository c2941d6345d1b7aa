/**
 * The members of an ensemble, as its servers store them: in zoo.cfg and, from 3.5 on, in the znode /zookeeper/config.
 * Clients may watch that znode (Curator does).
 */
import { namesOf } from "../../arguments/hosts";
import { addressOf, serverIds, type EnsembleArgs } from "./args";

type Members = Pick<EnsembleArgs, "hosts" | "myIds" | "peerPort" | "electionPort">;

/** Builds the zoo.cfg entries for the members, such as `server.1` → `10.0.0.21:3181:4181`. */
export function serverEntries(args: Members): Record<string, string> {
  const ids = serverIds(args);
  return Object.fromEntries(
    namesOf(args.hosts).map((name) => {
      const address = addressOf(args.hosts, name);
      const bracketed = address.includes(":") ? `[${address}]` : address;
      return [`server.${ids.get(name)}`, `${bracketed}:${args.peerPort}:${args.electionPort}`];
    }),
  );
}

/** Formats the content of /zookeeper/config as a server with these members writes it (`QuorumMaj.toString`). */
export function membershipOf(args: Members): string {
  const servers = Object.entries(serverEntries(args)).map(([key, value]) => `${key}=${value}:participant\n`);
  return `${servers.join("")}version=0`;
}
