/**
 * Picks out the hosts that a preview can contact although some of its inputs are not known yet (`unknown-inputs.ts`).
 * Such arguments cannot be validated as a whole, so they may have any shape.
 */
import { hostSchema } from "../../core/arguments/hosts";
import { isMap } from "../../core/arguments/schema-lookup";
import { hasUnknownValue } from "../../core/arguments/unknown-values";
import type { Hosts } from "../../core/host/contract";

/** Returns the valid and fully known `hosts` of an ensemble. There are none if the whole ensemble is unknown or missing. */
export function selectKnownEnsembleHosts(ensemble: unknown): Hosts {
  return isMap(ensemble) ? selectKnownHosts(ensemble["hosts"]) : {};
}

/** Returns the entries of a map that are valid and fully known hosts. */
export function selectKnownHosts(hosts: unknown): Hosts {
  if (!isMap(hosts)) return {};
  const knownHosts: Record<string, Hosts[string]> = {};
  for (const [name, host] of Object.entries(hosts)) {
    if (hasUnknownValue(host)) continue;
    const parsed = hostSchema.safeParse(host);
    if (parsed.success) knownHosts[name] = parsed.data;
  }
  return knownHosts;
}
