/** Refuses a target whose metrics would show the names of znodes that the ACL of the source's root hides. */
import { defineProblem, type Problem } from "../../../engine/errors";
import { advise, OR, setting } from "../../../engine/remedy";
import { checkEach } from "../../../engine/unknown-answers";
import { formatOwnerAdvice, isManaged, type TargetArgs } from "../../../zookeeper/config/target";
import { Code, KeeperError, withClient } from "../../../zookeeper/protocol/client";
import type { Server } from "../../../zookeeper/server/ensemble";
import type { ObservedMigration } from "../facts";
import { NAMESPACE_METRICS } from "./compare-metrics";

export async function checkMetricsHideNames({
  args,
  settings,
  source,
  sourceFacts,
}: ObservedMigration): Promise<Problem[]> {
  // Other checks refuse a source without a leader.
  const { leader } = sourceFacts;
  if (!settings.showsMoreNames || !leader) return [];
  return checkEach([source.server(leader.name)], "the ACL of the root znode", async (server) =>
    (await canAnyoneListRoot(server)) ? [] : [namesShownProblem(args.target)],
  );
}

const READ_PERMISSION = 1;

async function canAnyoneListRoot(server: Server): Promise<boolean> {
  try {
    const { acl } = await withClient(server.connect(), (client) => client.getACL("/"));
    return acl.some(({ scheme, perms }) => scheme === "world" && (perms & READ_PERMISSION) !== 0);
  } catch (error) {
    if (error instanceof KeeperError && error.keeperCode === Code.noAuth) return false;
    throw error;
  }
}

const namesShownProblem = defineProblem("metrics-show-znode-names", (target: TargetArgs) => {
  const hide = isManaged(target)
    ? `Set target.${NAMESPACE_METRICS} to false.`
    : `To go on, ${formatOwnerAdvice(target, "take mntr off the target's 4lw.commands.whitelist, and bind its metrics port and admin server to 127.0.0.1 or turn them off,")}.`;
  const accepted = [...target.notInherited, NAMESPACE_METRICS];
  return {
    where: "target",
    message:
      "the ACL of the root znode hides the names of its children, but the new servers would show them without a login, " +
      "in mntr, on a metrics port or in the admin server.",
    ...advise`${hide} ${OR}To show the names, set ${setting("target.notInherited", `[${accepted.join(", ")}]`)}.`,
  };
});
