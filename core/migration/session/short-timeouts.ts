/** For work that must not wait for a host that is down, such as a recovery during a write pause, or `status`. */
import type { WrittenMigration } from "../inputs/args";
import { shortenConnectTimeouts } from "./runtime";

/** Returns the same arguments, with a single short connection attempt for each host of both ensembles. */
export function withShortConnectTimeouts<Args extends WrittenMigration>(args: Args): Args {
  const { source, target } = args;
  return {
    ...args,
    source: { ...source, hosts: shortenConnectTimeouts(source.hosts) },
    target: { ...target, hosts: shortenConnectTimeouts(target.hosts) },
  };
}
