/**
 * Opens temporary listeners on a host, to test reachability. Without a listener, a port that a firewall rejects cannot
 * be told from an open port.
 */
import { join } from "node:path";
import { ask, RETHROW_FAILED } from "../engine/ask";
import type { Host } from "./contract";
import { defineScript, readShellText } from "./script";
import { vettedPythons } from "./vetted-programs";

export const listenOnPortsScript = defineScript<{
  program: string;
  vettedPython?: string;
  args: readonly number[];
}>(__dirname, "scripts/listen.sh");

export interface TemporaryListeners {
  /** The ports that were free and are now bound. Undefined if the host has no Python, or cannot be reached. */
  readonly ports?: readonly number[];
  release(): Promise<void>;
}

/** The listeners close each connection at once, without reading or sending anything. */
export async function openTemporaryListeners(
  host: Host,
  ports: readonly number[],
): Promise<TemporaryListeners> {
  const program = readShellText(join(__dirname, "scripts/listen.py"));
  const params = { program, vettedPython: vettedPythons.get(host), args: ports };
  const listener = await ask(host.spawn(listenOnPortsScript, params), RETHROW_FAILED);
  if (listener.state === "unknown") return { ports: undefined, release: async () => {} };
  // The script prints `listening PORT…`, or `cannot` without Python.
  const [outcome, ...boundPorts] = listener.value.firstLine.trim().split(" ");
  return {
    ports: outcome === "listening" ? boundPorts.map(Number) : undefined,
    release: () => listener.value.release(),
  };
}
