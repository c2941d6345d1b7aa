/**
 * Restarts one follower of the source with the user's `stop` and `start` commands, for the rehearsal
 * (`restart-follower.ts`), and checks that the commands do nothing else:
 *
 * - The server stays stopped until `start` runs.
 * - Neither command ends a _neighbour_, which is another process on the same host.
 * - The server comes back with the same data directories.
 */
import { defineProblem, getErrorText, MigrationError, Refusal, type Problem } from "../../../engine/errors";
import { findServerProcesses } from "../../discovery/process";
import { checkDataDirArguments } from "../../observation/donor";
import { observeEnsemble } from "../../observation/observe";
import { hasLeader } from "../../protocol/srvr";
import { findRestartHazard, repairAclsAfterSync } from "../../server/acl-loss";
import { listServerNames, type Server } from "../../server/ensemble";
import { awaitAllServersJoined, hasServingQuorum } from "../../server/quorum";
import { restartMember } from "../../server/restart-member";
import type { Reporter } from "../../server/server-options";
import type { StepContext } from "../definition/define-step";
import { findRestartObstacle } from "./choose-follower";
import { findStoppedNeighbours, listNeighbours, type HostProcess } from "./neighbours";

type TrialOutcome = { readonly kind: "restarted" } | { readonly kind: "skipped"; readonly obstacle: string };

/**
 * Skips the restart if it has become unsafe since the follower was selected.
 *
 * @throws Refusal once the follower has rejoined, if the commands did anything other than restart it
 * @throws FollowerNotRestarted
 */
export async function restartIfSafe(
  server: Server,
  context: Pick<StepContext<unknown>, "runtime" | "log" | "warn">,
): Promise<TrialOutcome> {
  const pendingObstacle = findRestartObstacle(context.runtime, server);
  const pendingHazard = findRestartHazard(server.ensemble);
  // Whatever stands in the way of the restart may also make the search for a hazard fail, which then does not matter.
  await Promise.allSettled([pendingObstacle, pendingHazard]);
  const obstacle = (await pendingObstacle) ?? (await pendingHazard);
  if (obstacle !== undefined) return { kind: "skipped", obstacle };

  context.log(`restarting ${server.name}`);
  const problems = listRestartProblems(server, await restartAndObserve(server, context));
  if (problems.length > 0) throw new Refusal(problems);
  return { kind: "restarted" };
}

interface RestartEffects {
  readonly stayedDown: boolean;
  /** The neighbours that have ended during each command. */
  readonly stoppedByStop: readonly HostProcess[];
  readonly stoppedByStart: readonly HostProcess[];
  /** The settings of the restarted server that differ from the arguments, such as `dataDir=/tmp/zookeeper`. */
  readonly otherDirectories: readonly string[];
}

async function restartAndObserve(server: Server, reporter: Reporter): Promise<RestartEffects> {
  const { host, endpoint } = server;
  const serverPids = (await findServerProcesses(endpoint)).map(({ pid }) => pid);
  const neighbours = await listNeighbours(host, serverPids);

  await server.stop();
  const [respawned, stoppedByStop] = await Promise.all([
    findServerProcesses(endpoint),
    findStoppedNeighbours(host, neighbours),
  ]);

  await startAndAwaitJoin(server, reporter);
  const [stoppedByStart, otherDirectories] = await Promise.all([
    // Neighbours that `stop` has ended are still missing now, and must not be blamed on `start` as well.
    stoppedByStop.length > 0 ? [] : findStoppedNeighbours(host, neighbours),
    listOtherDirectories(server),
  ]);
  return { stayedDown: respawned.length === 0, stoppedByStop, stoppedByStart, otherDirectories };
}

/** Starts the follower, and waits until it and all servers that serve have the same leader. @throws FollowerNotRestarted */
export async function startAndAwaitJoin(server: Server, reporter: Reporter): Promise<void> {
  const { ensemble } = server;
  try {
    await restartMember(server, { startableMembers: ensemble, reporter });
    const expected = (await ensemble.status()).filter(
      (status) => hasLeader(status) || status.name === server.name,
    );
    await awaitAllServersJoined(ensemble.selectServers(listServerNames({ servers: expected })));
    await repairAclsAfterSync(server, reporter);
  } catch (error) {
    if (!(error instanceof MigrationError)) throw error;
    throw new FollowerNotRestarted(server, error, await hasServingQuorum(ensemble));
  }
}

async function listOtherDirectories({ name, ensemble }: Server): Promise<string[]> {
  const facts = await observeEnsemble(ensemble.selectServers([name]), { findsSupervisors: false });
  return checkDataDirArguments(facts, ensemble).map(({ found }) => found ?? "other directories");
}

function listRestartProblems(server: Server, effects: RestartEffects): Problem[] {
  const { stayedDown, stoppedByStop, stoppedByStart, otherDirectories } = effects;
  const problems: Problem[] = [];
  if (!stayedDown) problems.push(restartedByItselfProblem(server));
  if (stoppedByStop.length > 0) problems.push(neighbourStoppedProblem(server, "stop", stoppedByStop));
  if (stoppedByStart.length > 0) problems.push(neighbourStoppedProblem(server, "start", stoppedByStart));
  for (const setting of otherDirectories) problems.push(otherConfigurationProblem(server, setting));
  return problems;
}

/**
 * The follower did not come back. The run must not be undone, because the undo would only repeat the same command.
 * It stays unfinished instead, so that the next run starts the follower with the corrected command.
 */
export class FollowerNotRestarted extends MigrationError {
  constructor({ name }: Server, cause: MigrationError, hasQuorum: boolean) {
    const quorum = hasQuorum
      ? `The source keeps its quorum without ${name}, but may not survive another failure.`
      : `THE SOURCE HAS LOST ITS QUORUM since ${name} was stopped.`;
    super(
      "rehearsal-start-failed",
      `${name} was stopped, and has not rejoined; a rollback would fail in the same way. ${getErrorText(cause)}\n` +
        `${quorum} No data was moved. Correct source.start, or whatever keeps the server from starting, and run the ` +
        `same command again: it starts ${name} first. Until then, you can start the server by hand.`,
      { cause },
    );
  }
}

const neighbourStoppedProblem = defineProblem(
  "rehearsal-stopped-neighbour",
  ({ name, ensemble }: Server, verb: "start" | "stop", stopped: readonly HostProcess[]) => ({
    where: `source.${verb} on ${name}`,
    message:
      `${stopped.map((process) => `${process.name} (pid ${process.pid})`).join(", ")} ended while ` +
      `"${ensemble.getCommands(name)[verb]}" ran. ` +
      "The command will run on every source host, and must affect only ZooKeeper.",
    fix:
      `ZooKeeper runs again; start the rest on ${name} if it is still down. Then correct source.${verb}. If the command is ` +
      "meant to stop those processes, set rehearseRollback: false to skip this trial restart; if it was a coincidence, run the same command again.",
  }),
);

const restartedByItselfProblem = defineProblem(
  "rehearsal-server-respawned",
  ({ name, ensemble }: Server) => ({
    where: `source.stop on ${name}`,
    message:
      `the server was running again right after "${ensemble.getCommands(name).stop}". ` +
      "It must stay stopped until source.start runs.",
    fix: "Set source.stop and source.start to the commands of the supervisor that restarts it.",
  }),
);

const otherConfigurationProblem = defineProblem(
  "rehearsal-other-configuration",
  ({ name, ensemble }: Server, found: string) => ({
    where: `source.start on ${name}`,
    message:
      `"${ensemble.getCommands(name).start}" has started the server with ${found}. ` +
      "A rollback would write the data to the directories that it had before.",
    fix: `Correct source.start or the zoo.cfg that it uses, and restart the server on ${name} with it.`,
  }),
);
