/**
 * Checks that a consumer really uses a managed ensemble, before it is repointed to that ensemble's new members. A change of members
 * copies no data, so a consumer of another ensemble would lose all its znodes by being repointed. Changes nothing.
 */
import { formatFileLocation, readServerLists } from "../../consumers/config-files";
import { createServerClassifier } from "../../consumers/connections";
import type { ConsumerMove } from "../../consumers/driver";
import { ignoreEditError } from "../../editors/errors";
import { defineProblem, type Problem } from "../../engine/errors";
import { joinHostAndPort } from "../../host/host-and-port";
import { toEnsemble } from "../../zookeeper/server/build-ensemble";
import type { RuntimeContext } from "../../zookeeper/steps/definition/runtime";
import type { Roster } from "../../zookeeper/steps/install/roster";

type ConsumerFile = NonNullable<ConsumerMove["files"]>[number];

/** Returns a problem for each configuration file with a list of servers that names no member. */
export async function checkUsesEnsemble(
  runtime: RuntimeContext,
  roster: Roster,
  move: ConsumerMove,
): Promise<Problem[]> {
  const { files = [], from, to } = move;
  // A consumer that names only a member which is leaving uses this ensemble too.
  const { servers } = toEnsemble("target", roster.args);
  const presentAndLeavingMembers = servers.map(({ address }) => joinHostAndPort(address, to.clientPort));

  const checkFile = async (file: ConsumerFile) => {
    const serverLists = listServerLists(file);
    // The classifier resolves names on the consumer's host, and reports in `isTo` whether a list names any of the `to` addresses.
    const sides = { from, to: { addresses: presentAndLeavingMembers } };
    const classify = await createServerClassifier(runtime.host(file.host), sides, serverLists.flat());
    const listWithoutMember = serverLists.find((list) => !classify(list).isTo);
    return listWithoutMember ? [otherEnsembleProblem(formatFileLocation(file), listWithoutMember)] : [];
  };
  return (await Promise.all(files.map(checkFile))).flat();
}

/** A file that is missing or cannot be parsed has no lists, and so is no evidence of another ensemble. */
function listServerLists({ content, ...file }: ConsumerFile): (readonly string[])[] {
  if (!content) return [];
  const listsBySetting = ignoreEditError(() => readServerLists(file, content));
  return listsBySetting ? [...listsBySetting.values()] : [];
}

const otherEnsembleProblem = defineProblem(
  "consumer-of-other-ensemble",
  (where: string, servers: readonly string[]) => ({
    where,
    message:
      `this consumer uses ${servers.join(", ")}, none of which is a member of this ensemble. ` +
      "It would be repointed when the members change.",
    fix: "If it uses another ensemble, remove it from consumers. Otherwise correct the ZooKeeper addresses in its configuration files. Then run the same command again.",
  }),
);
