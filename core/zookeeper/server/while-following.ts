/**
 * Finds what clients have written on a server while it followed live. Only the firewall keeps them out, and somebody may
 * have removed its rule. From the cutover on, `undo-guard.ts` takes over.
 */
import type { Server } from "./ensemble";
import { parseFileName } from "../protocol/files/file-name";
import { changesAfter } from "./data/changes-after";
import { listFiles } from "./data/data-directory";

/**
 * @param seed the zxid that the server began with, in decimal. @default that of its oldest snapshot
 * @returns as {@link changesAfter}: undefined if its logs cannot tell
 */
export async function changesWhileFollowing(
  server: Server,
  seed?: string,
): Promise<readonly string[] | undefined> {
  // A server that has no snapshot may still have been started, on an empty tree.
  const zxid = seed ?? (await seedOf(server)) ?? "0";
  return changesAfter(server.host, server.ensemble, { zxid, follows: true });
}

async function seedOf({ host, ensemble }: Server): Promise<string | undefined> {
  const { snapshots } = await listFiles(host, ensemble);
  return parseFileName(snapshots[0]?.name ?? "")?.zxid.toString();
}
