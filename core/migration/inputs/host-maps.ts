/**
 * Each ensemble and each consumer declares its own map of hosts by name. An operation opens them all together, so a
 * name must mean the same machine in every map.
 */
import { getConsumerDeclaration } from "../../consumers/drivers";
import type { Problem } from "../../engine/errors";
import type { Hosts } from "../../host/contract";
import type { MigrationArgs } from "./args";

/** The hosts of both sides and of every consumer. */
export function listHostMaps(args: MigrationArgs): Hosts[] {
  const ofConsumers = args.consumers.map((consumer) => getConsumerDeclaration(consumer).hosts);
  return [args.source.hosts, args.target.hosts, ...ofConsumers];
}

/** Merges the host maps by name, and reports a problem if two different hosts share a name. */
export function mergeHostMaps(maps: readonly Hosts[]): { hosts: Hosts; problems: Problem[] } {
  const hosts: Record<string, Hosts[string]> = {};
  const problems: Problem[] = [];
  for (const [name, host] of maps.flatMap((map) => Object.entries(map))) {
    const other = hosts[name];
    if (other && other.connection.host !== host.connection.host) {
      problems.push({
        code: "host-name-used-twice",
        where: `hosts.${name}`,
        message:
          `two hosts have that name: ${other.connection.host} and ${host.connection.host}. ` +
          "A name must mean one machine, in all ensembles and consumers together.",
        fix: "Rename one of them.",
      });
    }
    hosts[name] = host;
  }
  return { hosts, problems };
}
