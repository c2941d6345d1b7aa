/**
 * One _pass_ of a change to a managed ensemble, which `ensure.ts` repeats until the change is finished. A pass holds the lock,
 * observes the hosts, and then either runs the next round or reports the work on the consumers that must precede that round.
 */
import { isDeepStrictEqual } from "node:util";
import { observeOnce } from "../../engine/observation";
import type { PhaseSpan } from "../../engine/timeline";
import type { Session } from "../../migration/session/session";
import { recordBaseline } from "../../migration/verification/record-baseline";
import type { EnsembleArgs } from "../../zookeeper/config/args";
import type { Roster } from "../../zookeeper/steps/install/roster";
import { changesMembers, type Round } from "../../zookeeper/steps/install/rounds";
import type { ChangeOptions } from "./change-options";
import { decideChange, type Change } from "./decide-change";
import { isRebuildDue } from "./hold-consumers";
import { listFollowingConsumers, listMembersToFollow } from "./member-changes";
import { findMissingWrites } from "./recorded-migrations";
import { endsAfterElection, runRound } from "./run-round";

export interface ChangeRequest {
  readonly args: EnsembleArgs;
  /** The hosts that stay, join or leave. */
  readonly roster: Roster;
  readonly options: ChangeOptions;
}

export type Pass = PassEnd & {
  /** Whether any of the rounds that remained adds or removes a member. */
  readonly sawMemberChange: boolean;
};

type PassEnd =
  /** The consumers must first stop writing, because the round restarts the servers on older data. */
  | { readonly kind: "hold consumers" }
  /** The consumers must first be repointed to these members, because the round stops a server that they may be using. */
  | { readonly kind: "repoint consumers"; readonly members: readonly string[] }
  /** A round has run, and more work remains. */
  | { readonly kind: "ran round"; readonly timeline: readonly PhaseSpan[] }
  /** The last round has run. With `isRebuildDue`, this change or an interrupted one has left consumers unable to write. */
  | { readonly kind: "finished"; readonly timeline: readonly PhaseSpan[]; readonly isRebuildDue: boolean };

export async function runPass(
  session: Session,
  request: ChangeRequest,
  earlierPasses: readonly Pass[],
): Promise<Pass> {
  const change = await observeOnce(() => decideChange(session.runtime, request.roster, request.options));
  const sawMemberChange = change.rounds.some(changesMembers);
  const consumerWork = findDueConsumerWork(request, change, earlierPasses);
  if (consumerWork) return { ...consumerWork, sawMemberChange };
  return { ...(await runNextRound(session, request, change)), sawMemberChange };
}

/** Returns the work on the consumers that must precede the next round, unless an earlier pass has already asked for it. */
function findDueConsumerWork(
  { roster, options }: ChangeRequest,
  { servers, rounds: [round] }: Change,
  earlierPasses: readonly Pass[],
): PassEnd | undefined {
  const hasConsumers = (options.consumers ?? []).length > 0;
  const areConsumersHeld = earlierPasses.some(({ kind }) => kind === "hold consumers");
  if (round.olderData && hasConsumers && !areConsumersHeld) return { kind: "hold consumers" };

  const members = listMembersToFollow(roster, servers, round);
  if (!members || listFollowingConsumers(options).length === 0) return undefined;
  const lastRepointing = earlierPasses.findLast((pass) => pass.kind === "repoint consumers");
  if (isDeepStrictEqual(members, lastRepointing?.members)) return undefined;
  return { kind: "repoint consumers", members };
}

/** Runs the first of the remaining rounds, and records the calling resource as the ensemble's owner. */
async function runNextRound(
  session: Session,
  { args, roster }: ChangeRequest,
  change: Change,
): Promise<PassEnd> {
  const [round, ...laterRounds] = change.rounds;
  const { installDir } = args;
  const areConsumersHeld = isRebuildDue(await session.runs());

  // A first installation records its owner before it begins. An installed ensemble gets a new owner only after the last round,
  // so that an interrupted takeover can be resumed with the same `takeOverFrom`.
  const isFirstInstallation = !args.installedIds;
  if (isFirstInstallation) await session.own("ensemble", { installDir, isInstalling: true });

  const timeline = await runRound(session, roster, change);
  const isWorkLeft = laterRounds.length > 0 || endsAfterElection(change.servers, round);
  if (isWorkLeft) return { kind: "ran round", timeline };

  if (args.acceptLoss) await recordAcceptedLoss(session, round);
  await session.own("ensemble", { installDir });
  return { kind: "finished", timeline, isRebuildDue: areConsumersHeld };
}

/**
 * If the ensemble lacks writes that a migration has brought to it, and the operator has accepted that, records its present zxid as
 * the new baseline. `status` then no longer reports this loss, but reports a later loss.
 */
async function recordAcceptedLoss(session: Session, { live }: Round): Promise<void> {
  const { runtime } = session;
  const statuses = await runtime.ensemble("target").selectServers(live).status({ quick: true });
  const missingWrites = await findMissingWrites(runtime, statuses);
  if (!missingWrites) return;
  // If the operator has just accepted, for example, that the ensemble starts empty, the migration's data needs no second token.
  const hasAcceptedOtherLoss = runtime.consent.listAccepted().length > 0;
  if (hasAcceptedOtherLoss || runtime.consent.accepts(missingWrites))
    await recordBaseline(session, "target", statuses);
}
