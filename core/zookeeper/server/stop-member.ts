/**
 * Implements `Server.stop`: stops a member of an ensemble, whether it runs as usual, is frozen by a cutover, or hangs.
 * `stop-server.ts` runs the stop command itself.
 */
import type { Server } from "./ensemble";
import { removeFence } from "./fence/fence";
import type { StopOptions } from "./server-options";
import { ServerStillRuns, stopServer } from "./stop-server";

export async function stopMember(server: Server, { disable, kill, detach }: StopOptions = {}): Promise<void> {
  if (disable) await server.disable();
  // A frozen server could not react to its stop command, so removing its fence also kills it.
  const wasKilledByFence = await removeFence(server.endpoint);

  const { stop: command, isSupervised } = server.ensemble.getCommands(server.name);
  const options = {
    kill,
    // The stop command of a container is always waited for. Until it ends, the container engine may restart the
    // container, whose published port would then accept connections again.
    detach: detach && !server.ensemble.inContainers,
    // A supervisor restarts a server that has died, so the command must tell it to stop even if no process is left.
    always: wasKilledByFence || isSupervised,
  };
  try {
    await stopServer(server.endpoint, command, options);
  } catch (error) {
    const mayKillHelp = !kill && error instanceof ServerStillRuns;
    if (!mayKillHelp) throw error;
    // A hung JVM ignores SIGTERM. If the server still answers, the stop command is wrong, which must be reported.
    const isHung = (await server.status()).kind === "late";
    if (!isHung) throw error;
    await stopServer(server.endpoint, command, { ...options, kill: true });
  }
}
