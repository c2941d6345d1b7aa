/**
 * Checks that the edit of a ClickHouse server's files will succeed, which every move and every repointing needs. The edit replaces
 * the *nodes*, the entries that name ZooKeeper's servers, in some XML elements of those files. Pure.
 */
import { isDeepStrictEqual } from "node:util";
import type { Problem } from "../../engine/errors";
import type { EnsemblePair } from "../../zookeeper/server/ensemble";
import { isRollback } from "../driver";
import { checkFilesEditable, nodesNotFoundProblem } from "./check-configuration";
import { toServerAddresses, type ConfigLocation } from "./config-file";
import type { Configuration } from "./configuration";
import type { ReachedServer } from "./facts";

export function checkHasFileToEdit({ from }: EnsemblePair, server: ReachedServer): Problem[] {
  if (server.configuration.filesToEdit.length > 0) return [];
  return [nodesNotFoundProblem(server, from.side)];
}

/** Checks that the content of each file can be edited, and that each file which has to change can be replaced on disk. */
export function checkEditPossible(move: EnsemblePair, server: ReachedServer): Problem[] {
  const { configuration, replaceProblemsByPath } = server;
  const problems = checkFilesEditable(server);
  for (const { path, elements } of configuration.filesToEdit) {
    const mustFileChange = elements.some((element) =>
      mustElementChange(move, configuration, { path, element }),
    );
    if (mustFileChange) problems.push(...(replaceProblemsByPath.get(path) ?? []));
  }
  return problems;
}

/** An element may have the right nodes already, for example after an interrupted run. */
function mustElementChange(
  move: EnsemblePair,
  { files, classifyNodes }: Configuration,
  { path, element }: ConfigLocation,
): boolean {
  const nodes = files.find((file) => file.path === path)?.elements.get(element) ?? [];
  // A rollback changes only the elements that still name the ensemble which it leaves.
  if (isRollback(move)) return classifyNodes(nodes).isFrom;
  // A migration changes every element that does not list exactly the target's servers.
  return !isDeepStrictEqual(toServerAddresses(nodes), move.to.addresses);
}
