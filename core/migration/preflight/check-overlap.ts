/** Decides whether two migrations of one program can both be on their targets. Pure. */
import { listHostNames } from "../../arguments/hosts";
import { defineProblem, type Problem } from "../../engine/errors";
import type { ActiveSide } from "../../engine/operation";
import { DEFAULT_CLIENT_PORT, getHostAddress } from "../../zookeeper/config/args";
import type { WrittenMigration } from "../state/args";
import { requestsWholeEnsemble } from "../state/route";

const SIDES = ["source", "target"] as const;

/** Only partial moves may share an ensemble, and only their source. A rollback is never refused for this. */
export function checkOverlap(
  args: WrittenMigration,
  other: { readonly name: string; readonly args: WrittenMigration },
): Problem[] {
  const both = [args, other.args];
  if (both.some(({ active, finalized }) => active === "source" || finalized)) return [];
  return SIDES.flatMap((side) =>
    SIDES.flatMap((otherSide) => {
      const others = listEndpoints(other.args[otherSide]);
      const isShared = listEndpoints(args[side]).some((endpoint) => others.includes(endpoint));
      const mayShare = side === "source" && otherSide === "source" && !both.some(requestsWholeEnsemble);
      return isShared && !mayShare ? [overlapProblem(side, otherSide, other.name)] : [];
    }),
  );
}

function listEndpoints({ hosts, clientPort = DEFAULT_CLIENT_PORT }: WrittenMigration[ActiveSide]): string[] {
  return listHostNames(hosts).map((name) => `${getHostAddress(hosts, name)}:${clientPort}`);
}

const overlapProblem = defineProblem(
  "migrations-overlap",
  (side: ActiveSide, otherSide: ActiveSide, other: string) => ({
    where: side,
    found: `an ensemble that is also the ${otherSide} of the migration ${other}`,
    expected:
      "one open migration for each ensemble, because its move and its rollback stop servers and replace data",
    fix: 'Give one of the two migrations active: "source" until the other is finalized.',
  }),
);
