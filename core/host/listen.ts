/**
 * Listens on ports of a host for a moment. Where nobody listens, a firewall that rejects connections looks like a port
 * that is open.
 */
import { join } from "node:path";
import { ifReachable } from "../engine/errors";
import type { Host } from "./contract";
import { defineScript, readShellText } from "./script";

export const listenOnPorts = defineScript<{ perl: string; python: string; args: readonly number[] }>(
  __dirname,
  "scripts/listen.sh",
);

export interface Listening {
  /** Those that were free. Undefined if the host has neither Perl nor Python, or cannot be reached. */
  readonly ports?: readonly number[];
  release(): Promise<void>;
}

/** Connections are closed at once, and nothing is read or sent. */
export async function listen(host: Host, ports: readonly number[]): Promise<Listening> {
  const perl = readShellText(join(__dirname, "scripts/listen.pl"));
  const python = readShellText(join(__dirname, "scripts/listen.py"));
  const held = await ifReachable(host.spawn(listenOnPorts, { perl, python, args: ports }));
  const [word, ...bound] = held?.firstLine.trim().split(" ") ?? [];
  return {
    ports: word === "listening" ? bound.map(Number) : undefined,
    release: async () => held?.release(),
  };
}
