/** Which parts of a tree are copied, and from where to where. Steps store `TreeArgs` and work with `Tree`. */
import type { World } from "../../transports/contract";
import type { Side } from "../side";
import { endpointOn, type TreeEndpoint } from "./endpoint";

export interface TreeArgs {
  readonly origin: Servers;
  readonly destination: Servers;
  /** Paths on the servers, without any chroot. */
  readonly roots: readonly string[];
  /** Left out on both sides, with everything below, for example where clients queue for a lock. */
  readonly excluded: readonly string[];
}

/** Endpoints as the journal stores them: the names of their hosts, and the port. */
type Servers = { readonly servers: readonly string[]; readonly port: number };

interface Tree {
  readonly origin: TreeEndpoint;
  readonly destination: TreeEndpoint;
  readonly roots: readonly string[];
  readonly excluded: (path: string) => boolean;
}

export function treeArgs({
  origin,
  destination,
  roots,
  excluded,
}: Pick<TreeArgs, "roots" | "excluded"> & Readonly<Record<"origin" | "destination", Side>>): TreeArgs {
  const ends = (side: Side) => ({ servers: side.servers.map(({ name }) => name), port: side.clientPort });
  return { origin: ends(origin), destination: ends(destination), roots, excluded };
}

/** The name of the secret that has one `user:password` in each line. */
export const DIGESTS = "strategy.digests";

/** The identities that every session of a copy has, on both sides. */
export function digestsIn(world: Pick<World, "secret">): () => string[] {
  return () => world.secret(DIGESTS)?.split("\n") ?? [];
}

export function treeOf(world: World, { origin, destination, roots, excluded }: TreeArgs): Tree {
  const end = ({ servers, port }: Servers) =>
    endpointOn({
      name: servers.join(","),
      servers: servers.map((name) => ({ host: world.host(name), port })),
      digest: digestsIn(world),
    });
  const left = new Set(excluded);
  return { origin: end(origin), destination: end(destination), roots, excluded: (path) => left.has(path) };
}
