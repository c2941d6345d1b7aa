/**
 * Checks that the source's data directories are still usable once its servers are stopped. The cutover reads the end of
 * the log from a dead server, and an undo restarts that server on the same files.
 */
import { defineProblem, Refusal, type Problem } from "../../../engine/errors";
import { getKnownValue } from "../../../engine/fact";
import type { Host } from "../../../host/contract";
import { checkForUnsafeSymlinks } from "../../../host/safe-paths";
import type { EnsembleFacts, ObservedServer } from "../../../zookeeper/observation/observe";
import { getVersionDir } from "../../../zookeeper/server/data/data-directory";
import type { Ensemble } from "../../../zookeeper/server/ensemble";
import { checkDataOutlivesServer } from "./transient-directories";

/**
 * Refuses data directories that would be deleted when their server stops. If there are none, returns the problems about symbolic
 * links in the directories that root would not follow. Unreachable hosts and unknown configurations are refused by other checks.
 *
 * @throws Refusal for a directory that would be deleted. That is thrown at once, without the problems of other checks,
 * because some of those advise a restart, which would destroy the data.
 */
export async function checkDataDirectories(ensemble: Ensemble, facts: EnsembleFacts): Promise<Problem[]> {
  const checkEachServer = async (check: (host: Host, seen: ObservedServer) => Promise<Problem[]>) => {
    const problems = facts.servers.map(async ({ server, seen }) =>
      seen ? check(ensemble.server(server.name).host, seen) : [],
    );
    return (await Promise.all(problems)).flat();
  };
  const transient = await checkEachServer(checkDataOutlivesServer);
  if (transient.length > 0) throw new Refusal(transient);
  const versionDirs = [ensemble.dataDir, ensemble.dataLogDir].map(getVersionDir);
  return checkEachServer((host) => checkForUnsafeSymlinks(host, versionDirs));
}

/**
 * Reports members that could not be started again, because their `myid` is invalid or gone. The latter happens to a `dataDir` in /tmp,
 * which is the default of Kafka's bundle and of `zoo_sample.cfg`, after a reboot or a periodic clean-up.
 */
export function checkServerIdsExist({ lost, dataDir }: Ensemble, { servers }: EnsembleFacts): Problem[] {
  const isStandalone = servers.length + lost.length === 1;
  if (isStandalone) return [];
  return servers.flatMap(({ server, seen }) => {
    if (!seen) return [];
    const directory = getKnownValue(seen.config)?.directories.dataDir ?? dataDir;
    if (seen.isMyidValid === false) return [myidInvalidProblem(server.name, directory)];
    return seen.myid ? [] : [myidMissingProblem(server.name, directory)];
  });
}

const myidInvalidProblem = defineProblem("myid-invalid", (host: string, dataDir: string) => ({
  where: host,
  message: `the first line of ${dataDir}/myid is not a bare number. ZooKeeper does not start with a blank, a comment or a byte order mark there.`,
  fix: "Write only the N of this host's server.N line in zoo.cfg to that file. The server needs no restart.",
}));

const myidMissingProblem = defineProblem("myid-missing", (host: string, dataDir: string) => ({
  where: host,
  message: `there is no ${dataDir}/myid. Without that id, a rollback cannot start the server.`,
  fix:
    `Write the N of this host's server.N line in zoo.cfg to that file, and give ${dataDir} and the file to the server's user. ` +
    "Find out what has deleted it: a reboot or a clean-up job empties /tmp.",
}));
