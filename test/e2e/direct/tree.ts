/** Reads and writes znodes with the C client, so that the checks share no code with the provider under test. */
import type { ZooKeeperSession } from "../../lab/zookeeper-session";
import { openNativeSession } from "../../lab/zookeeper-session";

export type Tree = Readonly<Record<string, string>>;

/** Maps the path of every persistent znode outside /zookeeper to its data and ACL. */
export async function readTree(connectString: string, root = "/"): Promise<Tree> {
  return withZooKeeperSession(connectString, async (session) => {
    await session.sync("/");
    const tree: Record<string, string> = {};
    const visitZnode = async (path: string): Promise<void> => {
      if (path === "/zookeeper") return;
      const [{ data, ephemeral }, acl, children] = await Promise.all([
        session.get(path),
        session.getAcl(path),
        session.children(path),
      ]);
      if (ephemeral) return;
      tree[path] = `${data.toString("base64")} ${JSON.stringify(acl)}`;
      await Promise.all(children.map((child) => visitZnode(`${path === "/" ? "" : path}/${child}`)));
    };
    await visitZnode(root);
    return tree;
  });
}

export function readChildren(connectString: string, path: string): Promise<string[]> {
  return withZooKeeperSession(connectString, async (session) => {
    await session.sync(path);
    return session.children(path);
  });
}

export async function withZooKeeperSession<T>(
  connectString: string,
  act: (session: ZooKeeperSession) => Promise<T>,
): Promise<T> {
  const session = await openNativeSession(connectString);
  try {
    return await act(session);
  } finally {
    await session.close();
  }
}

/** Creates `count` znodes below `parent`, and returns their paths. Also creates `parent` if it is missing. */
export async function createZnodes(connectString: string, parent: string, count: number): Promise<string[]> {
  return withZooKeeperSession(connectString, async (session) => {
    await session.create(parent, "").catch(() => parent);
    const paths = Array.from({ length: count }, (_, index) => `${parent}/n${index}`);
    await Promise.all(paths.map((path) => session.create(path, `written as ${path}`)));
    return paths;
  });
}
