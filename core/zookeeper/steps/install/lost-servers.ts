/**
 * Finds the servers whose hosts are permanently gone. The ensemble is removed without them, so that they cannot block a
 * rollback.
 *
 * A host is not gone just because SSH cannot reach it. If other hosts still see its server, that server may have
 * clients that no check has counted.
 */
import { askEach, RETHROW_FAILED, selectConfirmed, selectUnknown } from "../../../engine/ask";
import { requestEach } from "../../../engine/concurrently";
import { defineProblem, Refusal } from "../../../engine/errors";
import { reportUnknown } from "../../../engine/unknown-answers";
import { pingHost } from "../../../host/reachable";
import { isProcessUp } from "../../protocol/srvr";
import type { Ensemble, Server } from "../../server/ensemble";

/** @throws Refusal if a server still runs on a host that SSH cannot reach */
export async function findLostServers({ servers }: Ensemble): Promise<readonly Server[]> {
  const pings = await askEach(servers, ({ host }) => pingHost(host), RETHROW_FAILED);
  const reachable = selectConfirmed(pings);
  const unreachable = selectUnknown(pings);
  // No host is left that could see whether their servers run.
  if (reachable.length === 0) throw new Refusal(reportUnknown(pings, "its server"));
  const sightings = await requestEach(unreachable, (server) => listHostsSeeing(server, reachable));
  const problems = sightings
    .filter(([, seenBy]) => seenBy.length > 0)
    .map(([server, seenBy]) => runningButUnreachableProblem(server, seenBy));
  if (problems.length > 0) throw new Refusal(problems);
  return unreachable;
}

/** Returns the names of the witnesses from whose hosts the server answers. */
async function listHostsSeeing(server: Server, witnesses: readonly Server[]): Promise<string[]> {
  const answers = await askEach(
    witnesses,
    ({ host }) => server.status({ quick: true, from: host }),
    RETHROW_FAILED,
  );
  return selectConfirmed(answers, (answer) => isProcessUp({ answer })).map(({ name }) => name);
}

const runningButUnreachableProblem = defineProblem(
  "running-host-unreachable",
  ({ name }: Server, seenBy: readonly string[]) => ({
    where: name,
    message: `there is no SSH connection to this host, though its server runs, as ${seenBy.join(" and ")} can see.`,
    fix: "Fix the SSH connection to it, and run the same command again. Nothing was changed.",
  }),
);
