/**
 * Reports the servers' DNS names that have *moved*: they resolve to other addresses than the first move has recorded, as when an
 * operator has pointed the old names at the new hosts.
 *
 * This tool keeps using the recorded addresses, but servers and consumers resolve names by themselves. So a move is refused if
 * either would follow a name to the wrong place:
 * - A server that is started resolves the names in its `server.N` lines, and could vote in the other ensemble (`checkPeerNames`).
 * - A consumer that is repointed resolves the destination's names (`checkNamesOnConsumerHosts`).
 */
import { formatProblems, type Problem } from "../../../engine/errors";
import { getOppositeSide } from "../../../engine/operation";
import type { Row } from "../../../report/model";
import type { Finding } from "../../../zookeeper/observation/verify-serving";
import { checkPeerNames } from "../../../zookeeper/server/peer-names";
import type { MigrationArgs } from "../../inputs/args";
import type { MigrationContext } from "../../state/context";
import { checkNamesOnConsumerHosts, listOriginalAddresses } from "./names-on-consumers";

export interface MovedName {
  readonly name: string;
  /** The IP addresses at the first move, which the stack goes on using. */
  readonly recorded: readonly string[];
  /** Empty if the name is no longer known. */
  readonly current: readonly string[];
}

/** Lists the names that discovery has found to lead elsewhere. */
export function listMovedNames({ target: { addressRecord } }: MigrationArgs): MovedName[] {
  if (!addressRecord) return [];
  return Object.entries(addressRecord.moved).map(([name, current]) => ({
    name,
    current,
    recorded: listOriginalAddresses(addressRecord, name),
  }));
}

/** Returns no row if no name has moved. */
export function formatMovedNameRows(names: readonly MovedName[]): Row[] {
  if (names.length === 0) return [];
  const lines = names.map(
    ({ name, recorded, current }) =>
      `${name} now leads to ${current.join(", ") || "no address"} instead of ${recorded.join(", ")}`,
  );
  const advice =
    "The stack keeps using the earlier addresses. Change the records back when you roll back (docs/guides/dns.md).";
  return [["Names", [...lines, advice].join("\n")]];
}

/**
 * Checks the names on which a move to the requested side depends. A migration may restart the source too, in its rehearsal or
 * its undo, whereas a rollback must work whatever has become of the target.
 */
export async function checkNamesForMove(context: MigrationContext): Promise<Problem[]> {
  const { runtime, args } = context;
  const sides = args.active === "target" ? (["source", "target"] as const) : (["source"] as const);
  const problems = await Promise.all([
    ...sides.map((side) => checkPeerNames(runtime.ensemble(side))),
    checkNamesOnConsumerHosts(context, args.active),
  ]);
  return problems.flat();
}

/** Warns of the names that would refuse the next move, or the restart of a server. */
export async function describeBlockingNames(context: MigrationContext): Promise<Finding[]> {
  const { runtime, history } = context;
  if (history.finalized) return [];
  const problems = await Promise.all([
    ...(["source", "target"] as const).map((side) => checkPeerNames(runtime.ensemble(side))),
    checkNamesOnConsumerHosts(context, getOppositeSide(history.active)),
  ]);
  return formatProblems(problems.flat()).map((text) => ({ level: "warning", text }));
}
