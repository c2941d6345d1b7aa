/**
 * Brings back a server that a rollback had to leave out, because its host was unreachable.
 *
 * The server's files date from before the migration, or are a copy from an abandoned attempt. Their zxids may denote
 * different transactions than in the serving ensemble, so the leader cannot be trusted to correct them. The files are
 * backed up, and the server starts empty and receives the leader's snapshot (`LearnerHandler.syncFollower`).
 */
import { z } from "zod";
import { defineProblem, Refusal } from "../../../engine/errors";
import type { Step } from "../../../engine/step";
import { waitFor } from "../../../engine/wait";
import { defineServerStep, runsOnce } from "../definition/define-step";
import { unmarkClosed } from "../../server/disable";
import { namesIn, observersIn, type Ensemble, type Server } from "../../server/ensemble";
import { letIn, ruleOf } from "../../server/port-rule";
import { formatEach, isLed } from "../../protocol/srvr";
import { backUp } from "../../server/data/backup";
import { namesParam } from "../definition/params";

/** Covers an election, and sending a large snapshot. */
const JOIN_TIMEOUT_MS = 600_000;
const ELECTION_TIMEOUT_MS = 60_000;

/**
 * @param leftOut every server that has to rejoin, including `server`. These servers do not count towards the quorum
 *   that holds the data.
 */
export function rejoinStep(server: Server, leftOut: readonly Server[]): Step {
  const params = { leftOut: namesIn({ servers: leftOut }), observers: observersIn(server.ensemble) };
  return rejoin.step({ server }, { id: rejoinId(server), params });
}

export function rejoinId({ name }: Pick<Server, "name">): string {
  return `rejoin ${name}`;
}

export const rejoin = defineServerStep({
  kind: "zk.rejoin",
  role: "restart",
  params: z.object({ leftOut: namesParam, observers: namesParam }),
  describe: () => ({
    action: "back up its outdated version-2, and start it empty so that it syncs with the leader",
  }),
  observe: runsOnce("it has joined", "not joined yet"),
  async apply({ server, params, run }) {
    const { host, folders, endpoint } = server;
    const ensemble = server.ensemble.with({ observers: params.observers });
    const holders = namesIn(ensemble.voters).filter((name) => !params.leftOut.includes(name));
    // The quorum is checked before the stop, which must not break it, and again afterwards, because this server may
    // have been the leader.
    await awaitServing(ensemble.only(holders), ensemble.quorum, ELECTION_TIMEOUT_MS);
    await server.stop({ disable: true });
    await awaitServing(ensemble.only(holders), ensemble.quorum, ELECTION_TIMEOUT_MS);
    await backUp(host, { dataDir: folders.data, dataLogDir: folders.log, run });
    await Promise.all([letIn(host, ruleOf(server)), unmarkClosed(endpoint)]);
    await server.start();
    await awaitServing(ensemble.only([server.name]), 1, JOIN_TIMEOUT_MS);
  },
});

async function awaitServing(servers: Ensemble, needed: number, timeoutMs: number): Promise<void> {
  const observe = async () => {
    const statuses = await servers.status();
    return { done: statuses.filter(isLed).length >= needed, found: formatEach(statuses) };
  };
  const { done, found } = await waitFor(observe, { timeoutMs });
  if (!done) throw new Refusal([tooFewServing(namesIn(servers), found, needed)]);
}

const tooFewServing = defineProblem(
  "rejoin-servers-not-serving",
  (names: readonly string[], found: string, needed: number) => ({
    where: names.join(", "),
    found,
    expected: `at least ${needed} of them serving, so that a server without data can sync`,
    fix: "Check the logs of these servers, start those that are down, and run the same command again.",
  }),
);
