/**
 * What a preview shows of a migration: the same acts that `up` will carry out, with details of the first one. If a
 * half-done move has to be taken back first, we cannot know yet what follows. That is planned afterwards.
 */
import type { Complaint } from "../engine/errors";
import type { Progress } from "../engine/execute";
import { sayRun, type Run } from "../engine/journal";
import type { ActiveSide } from "../engine/operation";
import { sayOperation } from "../engine/operation";
import { describeSteps, describeTakingBack } from "../engine/plan-text";
import type { Fact } from "../report/model";
import type { World } from "../transports/contract";
import type { ShownPlan } from "./reports/plan-page";
import { writePlanPage } from "./reports/plan-page";
import { refuseAnother } from "./session/journals";
import { historyOf, readEntries, readMigration, withMigrationWorld } from "./session/open";
import { otherOwner, sayTakesOver } from "./session/owner";
import type { Caller } from "./session/progress";
import { rehearse } from "./preflight/rehearse";
import { checkSourceStopped } from "./preflight/source-stopped";
import type { Context } from "./context";
import { isStandby } from "./decide/history";
import type { Act } from "./decide/next";
import { howToMove, isSettled, next } from "./decide/next";
import { checkResume, checkUndo, withKinds } from "./decide/trust";
import { isUnused } from "./decide/unused";
import { wishOf } from "./decide/wish";
import type { MigrationDesired } from "./desired";
import { checkFinalize, reviewFinalize } from "./finalize/finalize";
import { complainForward, observeForward, planForward } from "./plan/forward";
import { reviewForward } from "./plan/review";
import { planBack, refuseNewClients } from "./plan/way-back";
import { chooseForward } from "./strategies/choose-strategy";
import { strategyOf } from "./strategies/kinds";

export type Preview =
  /** `chosen`: the name of the strategy that `auto` has chosen for a move forward. */
  | ({ readonly plan: object; readonly chosen?: string } & ShownPlan)
  | { readonly complaints: readonly Complaint[] }
  /** Everything is as wanted. If `takesOver` is set, only the resource that manages it changes. */
  | { readonly isSettled: true; readonly takesOver?: string };

/** @throws Refusal if the migration is refused before anything is planned */
export async function previewMigration(desired: MigrationDesired, caller: Caller): Promise<Preview> {
  return withMigrationWorld(desired, async (world) => {
    const { history, acts, owner } = await decide(world, desired, caller);
    await refuseAnother(world, desired, history);
    const context = { world, desired, history };
    const complaints = [
      ...(desired.active === "target" ? await checkSourceStopped(context) : []),
      ...(acts.some(({ kind }) => kind === "finalize") ? await checkFinalize(context) : []),
    ];
    if (complaints.length > 0) return { complaints };
    const [first, then] = acts.filter(({ kind }) => kind !== "tidy");
    switch (first?.kind) {
      case undefined:
      case "tidy":
        return { isSettled: true, takesOver: owner && sayTakesOver(owner) };
      case "resume":
        checkResume(first.run, desired);
        if (isStandby(first.run)) await refuseNewClients(context);
        return shown(
          [["Goes on", `with the ${sayRun(first.run)}`]],
          describeSteps(withKinds(first.run, desired).plan),
        );
      case "take back":
        return takeBack(first.run, desired, sayThen(then, desired));
      case "finalize": {
        const { closes, steps } = reviewFinalize(context);
        return shown([["Closes", closes]], steps);
      }
      case "move": {
        const how = await howToMove(history, first.to, () => isUnused(context));
        if (how.kind === "take back")
          return takeBack(how.run, desired, "nothing: nobody has used the target yet");
        return first.to === "target" ? previewForward(context, caller) : previewBack(context, caller);
      }
    }
  });
}

async function previewForward(context: Context, progress: Progress): Promise<Preview> {
  const { world } = context;
  await rehearse(world, context.desired);
  const facts = await observeForward(context);
  const { desired, instead } = await chooseForward(context, facts);
  const { consumers } = facts;
  const complaints = complainForward(desired, facts);
  if (complaints.length > 0) {
    await writePlanPage({ desired, complaints, consumers }, progress);
    return { complaints };
  }
  const plan = planForward(desired, facts);
  const review = await reviewForward({ world, desired, instead }, facts, plan);
  const chosen = desired.strategy === context.desired.strategy ? undefined : strategyOf(desired).says;
  return { plan: review, chosen, ...(await writePlanPage({ desired, plan, review, consumers }, progress)) };
}

async function previewBack(context: Context, progress: Progress): Promise<Preview> {
  const { desired } = context;
  const { plan, consumers } = await planBack(context);
  return {
    plan: { moves: plan.title, steps: describeSteps(plan) },
    ...(await writePlanPage({ desired, plan, consumers }, progress)),
  };
}

function takeBack(read: Run, desired: MigrationDesired, then: string): Preview {
  const run = withKinds(checkUndo(read, desired).run, desired);
  const summary = [["Takes back", `the ${sayRun(run)}`] as const, ["Then", then] as const];
  return shown(summary, describeTakingBack(run));
}

/** Shows what needs no page of its own: a few steps that were reviewed before. */
function shown(summary: readonly Fact[], steps: readonly string[]): Preview {
  return {
    plan: { ...Object.fromEntries(summary), steps },
    summary: [...summary, ["Steps", steps.join("\n")]],
  };
}

function sayThen(then: Act | undefined, { active }: MigrationDesired): string {
  return then?.kind === "move"
    ? `the ${sayOperation({ kind: "move", to: then.to })} is planned once that is done, and checked before anything is stopped`
    : `the ${active} serves as before`;
}

/** Whether `up` has nothing to do for that migration. */
export async function isAsWanted(desired: MigrationDesired, caller: Caller): Promise<boolean> {
  return withMigrationWorld(desired, async (world) => {
    const { acts, owner } = await decide(world, desired, caller);
    return isSettled(acts) && owner === undefined;
  });
}

/** The side that has the data, as the journal says. Pulumi's state may come from a backup. */
export async function activeSideOf(desired: MigrationDesired): Promise<ActiveSide> {
  return withMigrationWorld(desired, async (world) => (await readMigration(world, desired)).active);
}

async function decide(world: World, desired: MigrationDesired, caller: Caller) {
  const entries = await readEntries(world, desired);
  const history = historyOf(entries, desired);
  return { history, acts: next(history, wishOf(desired)), owner: otherOwner(entries, "migration", caller) };
}
