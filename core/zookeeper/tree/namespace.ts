/**
 * One side of a copy: how to open sessions with an ensemble, and below which path.
 *
 * We add the chroot to paths here and not in the client. The chroot itself may have to be created, and errors must name
 * the path as it is on the server.
 */
import { createHash } from "node:crypto";
import { HostUnreachable, MigrationError } from "../../engine/errors";
import type { ConnectOptions, ZooKeeperClient } from "../protocol/client";
import type { Server } from "../server/ensemble";

export interface Namespace {
  /** Names the ensemble in errors: `zk-old`. */
  readonly name: string;
  /** The prefix of every path, such as `/clickhouse`. @default none */
  readonly chroot?: string;
  /** Opens one more session, with its identities added and without a chroot. */
  open(): Promise<ZooKeeperClient>;
  /** The identities of its sessions, as ACLs name them. @default none */
  identities?(): Promise<readonly Identity[]>;
}

export interface Identity {
  readonly scheme: string;
  readonly id: string;
}

export interface NamespaceOptions {
  readonly name: string;
  /** Sessions are spread over these servers round-robin. An unreachable server is skipped from then on. */
  readonly servers: readonly Pick<Server, "connect">[];
  readonly chroot?: string;
  /** `user:password` for each digest identity. Called for each session. The result is never stored. */
  readonly digest?: () => readonly string[] | Promise<readonly string[]>;
  readonly connect?: Omit<ConnectOptions, "chroot">;
}

/** A namespace on the servers of one ensemble. @throws MigrationError if the chroot is not a path */
export function createNamespace(options: NamespaceOptions): Namespace {
  const { name, servers, digest = () => [] } = options;
  const chroot = options.chroot?.replace(/\/+$/, "") ?? "";
  if (chroot !== "" && !isValidZnodePath(chroot))
    throw new MigrationError(
      "tree-chroot-invalid",
      `${name}: found the chroot ${chroot}; expected a path such as /clickhouse.`,
    );
  const unreachable = new Set<Pick<Server, "connect">>();
  let turn = 0;
  const connect = async (): Promise<ZooKeeperClient> => {
    const reachable = servers.filter((server) => !unreachable.has(server));
    const server = reachable[turn++ % reachable.length];
    if (!server)
      throw new MigrationError(
        "tree-without-servers",
        `${name}: the znodes cannot be read or written, because no ZooKeeper server of this ensemble is available. ` +
          "Check its hosts in the arguments, start its servers, and run the same command again.",
      );
    try {
      return await server.connect(options.connect);
    } catch (error) {
      if (!(error instanceof HostUnreachable)) throw error;
      unreachable.add(server);
      if (unreachable.size < servers.length) return connect();
      unreachable.clear();
      throw error;
    }
  };
  return {
    name,
    chroot,
    open: async () => {
      const client = await connect();
      try {
        for (const credential of await digest()) await client.addAuth("digest", Buffer.from(credential));
        return client;
      } catch (error) {
        await client.close();
        throw error;
      }
    },
    identities: async () =>
      (await digest()).map((credential) => ({ scheme: "digest", id: computeDigestId(credential) })),
  };
}

/** Prefixes a path with the namespace's chroot. */
export function toServerPath(namespace: Namespace, path: string): string {
  const chroot = namespace.chroot ?? "";
  return path === "/" ? chroot || "/" : chroot + path;
}

/** Joins a parent and a name. `""` is the parent of the root, so that every znode has a parent and a name. */
export function joinChildPath(parent: string, name: string): string {
  return `${parent === "/" ? "" : parent}/${name}`;
}

/** @returns parent and name. For `/`, both are `""` */
export function splitPath(path: string): { readonly parent: string; readonly name: string } {
  const slash = path.lastIndexOf("/");
  const parent = path.slice(0, slash);
  return { parent: parent === "" && path !== "/" ? "/" : parent, name: path.slice(slash + 1) };
}

/** Whether the path is ZooKeeper's internal /zookeeper. Below a chroot, that name is an ordinary znode. */
export function isReservedPath(namespace: Namespace, path: string): boolean {
  return toServerPath(namespace, path) === "/zookeeper";
}

export function isValidZnodePath(path: string): boolean {
  return path === "/" || /^(\/[^/]+)+$/.test(path);
}

/** Computes the ACL id for `user:password`, as `DigestAuthenticationProvider.generateDigest` does. */
function computeDigestId(userAndPassword: string): string {
  const user = userAndPassword.slice(0, userAndPassword.indexOf(":"));
  return `${user}:${createHash("sha1").update(userAndPassword).digest("base64")}`;
}
