/**
 * Keeps the replacement of a resource from rolling production back. Pulumi replaces a resource in one of two orders:
 *
 * - Normally it calls `check`, `create` and then `delete`. The journal names the new resource as the owner by then, so the
 *   deletion of the old resource changes nothing (`core/migration/session/owner.ts`).
 * - With `deleteBeforeReplace`, which a transform or another language's SDK can force, it calls `check`, `delete` and then
 *   `create`. The old resource is still the owner, so its deletion would really roll back or uninstall.
 *
 * One provider process serves a whole update, and can therefore recognize the second order: a `delete` of a resource that
 * was checked, but not created since. That `delete` is skipped. In a real removal, as by `pulumi destroy`, the resource is
 * not checked first.
 */
import { isMap } from "../../core/arguments/schema-lookup";
import { getSelfUrn, toCaller, type Lifecycle, type Properties } from "./lifecycle";

const STILL_DECLARED_MESSAGE =
  "no host is touched: the program still has this resource, and its replacement takes over";

export function withReplacementGuard(inner: Lifecycle): Lifecycle {
  const checkedButNotCreated = new Set<string>();
  return {
    ...inner,

    async check(olds, news) {
      const result = await inner.check(olds, news);
      for (const identity of listIdentities(result.inputs)) checkedButNotCreated.add(identity);
      return result;
    },

    async create(inputs) {
      for (const identity of listIdentities(inputs)) checkedButNotCreated.delete(identity);
      return inner.create(inputs);
    },

    async delete(id, stored) {
      const awaitsReplacement = listIdentities(stored).some((identity) => checkedButNotCreated.has(identity));
      if (awaitsReplacement) return toCaller(stored).log(STILL_DECLARED_MESSAGE);
      await inner.delete(id, stored);
    },
  };
}

/**
 * Lists the texts by which a resource is recognized: its URN, and the list of its servers. The URN alone is not enough,
 * because the outputs keep the old URN after a rename with an alias.
 */
function listIdentities(properties: Properties): string[] {
  const identities: string[] = [];
  const urn = getSelfUrn(properties);
  if (urn !== undefined) identities.push(urn);
  const servers = describeServers(properties, "");
  if (servers.length > 0) identities.push(servers.sort().join());
  return identities;
}

/**
 * Describes each server in a resource's arguments with a text such as `["source","192.0.2.11",2181]`. The four resources
 * keep their servers in these places:
 *
 *     ensemble     { hosts, clientPort }
 *     migration    { source: ENSEMBLE, target: ENSEMBLE }
 *     repointing   { migration: MIGRATION }
 *     monitoring   { host, migration: MIGRATION } or { host, ensemble: ENSEMBLE }
 *
 * @param argumentName the key under which `args` was found, or "" for the resource's own properties
 */
function describeServers(args: unknown, argumentName: string): string[] {
  if (!isMap(args)) return [];
  const hostsByName = args["hosts"] ?? args["host"];
  const hosts = isMap(hostsByName) ? Object.values(hostsByName) : [];
  const servers = hosts.map((host) =>
    JSON.stringify([argumentName, getSshAddress(host), args["clientPort"]]),
  );
  const nestedServers = ["source", "target", "migration", "ensemble"].flatMap((key) =>
    describeServers(args[key], key),
  );
  return [...servers, ...nestedServers];
}

function getSshAddress(host: unknown): unknown {
  return isMap(host) && isMap(host["connection"]) ? host["connection"]["host"] : undefined;
}
