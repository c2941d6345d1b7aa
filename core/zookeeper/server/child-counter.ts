/**
 * A znode's `cversion` counts the changes of its children in 32 bits. When that counter overflows, some ZooKeeper releases let it
 * wrap around, and others let it saturate. Whoever replays a server's logs must do as that server's release does.
 */
import { hasReleaseTrait } from "../config/releases";
import type { ChildCounter } from "../protocol/files/child-counter";
import type { Server } from "./ensemble";

/** Goes by the version that the server reports, or else by the version that was recorded for its ensemble. */
export async function readChildCounter(server: Server): Promise<ChildCounter | undefined> {
  const answer = await server.status();
  const version = answer.kind === "serving" ? answer.version : server.ensemble.version;
  return getChildCounter(version);
}

/** @returns undefined if the version is unknown */
export function getChildCounter(version: string | undefined): ChildCounter | undefined {
  if (version === undefined) return undefined;
  return hasReleaseTrait(version, "saturatingChildCounter") ? "saturates" : "wraps";
}
