/** Sorts the observed servers by their part in one round (`rounds.ts`), for the functions that plan the round's stages. Pure. */
import type { EnsembleArgs } from "../../config/args";
import { toEnsemble } from "../../server/build-ensemble";
import type { Ensemble } from "../../server/ensemble";
import { hasTransactions } from "../../server/member-data";
import { isDead, type ServerState } from "./observe";
import { selectMembers } from "./roster";
import type { Round } from "./rounds";

export interface RoundContext {
  readonly round: Round;
  /** The arguments, with exactly the hosts that zoo.cfg lists after this round. */
  readonly args: EnsembleArgs;
  /** The hosts of `args`, and `lateLeaver`. */
  readonly ensemble: Ensemble;
  /** The members that run already, or that this round starts. A dead member that leaves in a later round is not among them. */
  readonly liveMembers: readonly ServerState[];
  /** A removed member that is stopped only after the followers' restarts, because the leader needs its vote. */
  readonly lateLeaver?: ServerState;
  /** `liveMembers`, and `lateLeaver`. */
  readonly membersAndLeaver: readonly ServerState[];
  /** Whether servers that are down are only prepared, and not started, because a move is in charge of them. */
  readonly leaveDown: boolean;
  /** The members that `leaveDown` applies to. */
  readonly leftDown: readonly ServerState[];
  /** Whether a client has ever written to a live member. */
  readonly hasData: boolean;
  /** Whether a changed server is tested with a write and a login. */
  readonly testsWrites: boolean;
}

/** @param allHostsArgs the arguments, with the hosts of all rounds */
export function buildRoundContext(
  allHostsArgs: EnsembleArgs,
  servers: readonly ServerState[],
  { round, leaveDown }: Pick<RoundContext, "round" | "leaveDown">,
): RoundContext {
  const liveMembers = servers.filter(({ name }) => round.live.includes(name));
  const lateLeaver = servers.find(({ name }) => name === round.lateLeaver);
  const ensembleHosts = lateLeaver ? [...round.members, lateLeaver.name] : round.members;
  const hasData = liveMembers.some(({ data }) => hasTransactions(data));
  return {
    round,
    args: selectMembers(allHostsArgs, round.members),
    ensemble: toEnsemble("target", selectMembers(allHostsArgs, ensembleHosts)),
    liveMembers,
    lateLeaver,
    membersAndLeaver: lateLeaver ? [...liveMembers, lateLeaver] : liveMembers,
    leaveDown,
    leftDown: leaveDown ? liveMembers.filter(isDead) : [],
    hasData,
    // A test write would leave a session in an empty ensemble, which a migration expects to be unused. With `leaveDown`, the
    // running servers may be replicating for a move, and the write would make them diverge from their source.
    testsWrites: !leaveDown && hasData,
  };
}
