/** Resolves the names of servers to addresses, on the host that uses the names. */
import { isIP } from "node:net";
import type { Host } from "./contract";
import { defineScript } from "./script";

export const resolveNamesScript = defineScript<{ args: readonly string[] }>(
  __dirname,
  "resolve-names.sh",
).returning((output) =>
  output.all("address").map((line) => {
    const [address = "", name = ""] = line.split(" ");
    return { name, address };
  }),
);

/**
 * For each server (`host:port`): the server as given, and with each address that its name resolves to on that host. If
 * the name does not resolve, only the server as given.
 */
export async function resolveServers(
  host: Host,
  servers: readonly string[],
): Promise<ReadonlyMap<string, readonly string[]>> {
  const known = await resolveNames(
    host,
    servers.map((server) => splitServer(server)[0]),
  );
  return new Map(
    servers.map((server) => {
      const [name] = splitServer(server);
      return [server, (known.get(name) ?? [name]).map((ip) => `${ip}${server.slice(name.length)}`)];
    }),
  );
}

/** For each name or address: itself, and every address that it resolves to on that host. */
export async function resolveNames(
  host: Host,
  names: readonly string[],
): Promise<ReadonlyMap<string, readonly string[]>> {
  const known = new Map(names.map((name) => [name, [name]]));
  const toResolve = [...known.keys()].filter((name) => isIP(name) === 0);
  if (toResolve.length === 0) return known;
  for (const { name, address } of await host.query(resolveNamesScript, { args: toResolve }))
    known.get(name)?.push(address);
  return known;
}

/**
 * The host's own IPv4 addresses, from the kernel's routing table. It has an address on one line, and its kind on the
 * next.
 * @param pid for those of a container, a process in it
 */
export async function readOwnAddresses(host: Host, pid?: number): Promise<ReadonlySet<string>> {
  const routes =
    (await host.readFile(`/proc/${pid === undefined ? "" : `${pid}/`}net/fib_trie`))?.toString() ?? "";
  return new Set(
    [...routes.matchAll(/-- (\S+)\n\s+\/32 host LOCAL/g)].flatMap(([, address]) => address ?? []),
  );
}

/** Whether it means the host that uses it, whichever that is: a loopback address or the wildcard. */
export function isLoopback(address: string): boolean {
  return /^(127\.|(localhost|::1?|0\.0\.0\.0|(0:){7}[01])$)/.test(address);
}

/** The two parts of `host:port`. */
export function splitServer(server: string): [host: string, port: string] {
  const colon = server.lastIndexOf(":");
  return [server.slice(0, colon), server.slice(colon + 1)];
}
