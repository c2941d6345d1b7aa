/**
 * Starts a server, whatever a move has done to it before. This file removes the obstacles that a move leaves, and
 * `start-attempt.ts` then runs the start command.
 */
import { Refusal } from "../../engine/errors";
import type { Observation } from "../../engine/step";
import { isListening } from "../../host/sockets";
import { formatAnswer, isProcessUp } from "../protocol/srvr";
import { repairAclsBeforeStart } from "./acl-loss";
import { enableForStart, openToClients } from "./closed";
import type { Server } from "./ensemble";
import { requireExpirySuspended } from "./expiry";
import { releaseFence } from "./fence/fence";
import { findPeerNameProblem } from "./peer-names";
import type { StartOptions } from "./server-options";
import { StartAttempt } from "./start-attempt";
import { awaitStopCommand } from "./stop-server";

/** Implements `Server.start`. */
export async function startServer(server: Server, options: StartOptions = {}): Promise<void> {
  const { endpoint, ensemble } = server;
  const commands = ensemble.getCommands(server.name);
  // The names of the peers are checked before anything else, because a supervisor may start the server as soon as it
  // can start. A server that is running already is not refused, since it only has to be continued.
  const problem = await findPeerNameProblem(server);
  if (problem && !(await isListening(endpoint))) throw new Refusal([problem]);

  // Undo what a move may have done to this server: suspended its process, or kept it from starting. An earlier stop
  // command may also still be running, and must end first.
  await releaseFence(endpoint);
  const [isClosed] = await Promise.all([enableForStart(server), awaitStopCommand(endpoint)]);
  // A closed server is one that a firewall rule keeps clients out of (`closed.ts`).
  if (isClosed && options.opens) await openToClients(server);
  if ((await observeStarted(server)).done) return;

  if (!options.isOnFreshCopy) await repairAclsBeforeStart(server, options.reporter);
  await new StartAttempt(server, commands, options).run();
  if (options.suspendsExpiry) await requireExpirySuspended(server);
}

/** Whether the server answers `srvr`, with or without a quorum. */
export async function observeStarted(server: Server): Promise<Observation<never>> {
  const answer = await server.status();
  return { done: isProcessUp({ answer }), found: formatAnswer(answer) };
}
