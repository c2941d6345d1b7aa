/**
 * Finds what clients have written on a server while it followed live. Only the firewall keeps them out, and somebody may
 * have removed its rule. From the cutover on, `undo-guard.ts` takes over.
 */
import type { Server } from "../ensemble";
import { parseFileName } from "../files/file-name";
import { changesAfter } from "./changes-after";
import { listFiles } from "./judge-files";

/** @param seed the zxid that it began with, in decimal. @default that of its oldest snapshot */
export async function changesWhileFollowing(server: Server, seed?: string): Promise<readonly string[]> {
  const zxid = seed ?? (await seedOf(server));
  if (zxid === undefined) return [];
  return (await changesAfter(server.host, server.ensemble, { zxid, follows: true })) ?? [];
}

async function seedOf({ host, ensemble }: Server): Promise<string | undefined> {
  const { snapshots } = await listFiles(host, ensemble);
  return parseFileName(snapshots[0]?.name ?? "")?.zxid.toString();
}
