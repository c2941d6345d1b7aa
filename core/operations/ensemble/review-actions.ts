/** The rows in which `pulumi preview` lists the work of a change to a managed ensemble, in the order in which `up` does it. */
import { reconstructRuns } from "../../engine/journal";
import { describeSteps } from "../../engine/plan-text";
import { describeRound } from "../../migration/preview/round-rows";
import type { Row } from "../../report/model";
import type { Change } from "./decide-change";
import type { RepointingReview } from "./follow-members";
import { isRebuildDue } from "./hold-consumers";
import { listMembersToFollow } from "./member-changes";
import { peekAtJournal } from "./peek-at-journal";
import type { ReviewedChange } from "./reviewed-change";

/** @param repointings the plans that repoint the consumers to the new members */
export async function describeActions(
  reviewed: ReviewedChange,
  repointings: readonly RepointingReview[],
): Promise<Row[]> {
  const { roster, change } = reviewed;
  const repointAt = countRoundsBeforeRepointing(reviewed);
  const earlierRounds = change.rounds.slice(0, repointAt);
  const laterRounds = change.rounds.slice(repointAt);
  return [
    ...describeFirewallRepairs(change),
    ...earlierRounds.flatMap((round) => describeRound(roster, change, round)),
    ...repointings.flatMap(describeRepointing),
    ...laterRounds.flatMap((round) => describeRound(roster, change, round)),
    ...(await describeOverdueRebuild(reviewed)),
  ];
}

/** The consumers are repointed before the first round that stops a server which they may be using, or else after the last round. */
function countRoundsBeforeRepointing({ roster, change: { servers, rounds } }: ReviewedChange): number {
  const firstHarmfulRound = rounds.findIndex(
    (round) => listMembersToFollow(roster, servers, round) !== undefined,
  );
  return firstHarmfulRound === -1 ? rounds.length : firstHarmfulRound;
}

/** A member that was down at the end of a move may still have one of that move's firewall rules. */
function describeFirewallRepairs({ membersToOpen, membersToStopForwarding }: Change): Row[] {
  const rows: Row[] = [];
  if (membersToStopForwarding.length > 0)
    rows.push(["Remove", `${membersToStopForwarding.join(", ")}: the forwarding to the old ensemble`]);
  if (membersToOpen.length > 0)
    rows.push(["Open", `${membersToOpen.join(", ")}: still closed to clients since the cutover`]);
  return rows;
}

function describeRepointing({ plan }: RepointingReview): Row[] {
  if (plan.stages.length === 0) return [];
  return [["Repoint", describeSteps(plan).join("\n")]];
}

/**
 * A restart on older data keeps the consumers from writing, until it has _rebuilt_ their state to agree with that data. If an earlier
 * update was interrupted in between, this update does the rebuild. That includes consumers which a migration is in charge of repointing.
 */
async function describeOverdueRebuild({ options, change, wantedArgs }: ReviewedChange): Promise<Row[]> {
  const { consumers = [] } = options;
  if (consumers.length === 0) return [];
  // If this change restarts on older data itself, its rows about that data already say what happens to the consumers.
  if (change.olderDataRows) return [];
  const runs = reconstructRuns(await peekAtJournal(wantedArgs));
  if (!isRebuildDue(runs)) return [];
  return [["Rebuild", "the consumers that an interrupted restart on older data has kept from writing"]];
}
