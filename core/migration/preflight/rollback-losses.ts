/**
 * Refuses a rollback that would lose data, unless the operator has accepted that very loss. `rollback-checks.ts` runs
 * these checks.
 *
 * A rollback normally copies the files of one target server, the *donor*. If no server has a complete set, the source can only
 * restart on its *own files*. That can mean two losses, each of which needs its own consent:
 * 1. The target's data is given up: every write after the *last kept write*, which is the newest one in the source's
 *    files.
 * 2. If most of the source's servers have lost their files too, even writes from before the migration may be gone.
 *
 * The operator consents with a token, which is a hash of every field of a `Loss` except its `outcome`
 * (`engine/consent.ts`). So these fields serve to tell one loss from another, and a token stops applying when one of
 * them changes.
 */
import type { Loss } from "../../engine/consent";
import type { Problem } from "../../engine/errors";
import type { Run } from "../../engine/journal";
import { advise, OR, setting } from "../../engine/remedy";
import { addUnfencedQuorum } from "../../zookeeper/observation/donor";
import type { LoggedWrite } from "../../zookeeper/server/data/changes-after";
import { listServerNames } from "../../zookeeper/server/ensemble";
import { describeKeptWrites, findLastKeptWrite } from "../../zookeeper/server/kept-writes";
import { hasTransactionsOrPartialCopy } from "../../zookeeper/server/member-data";
import { addLossOffer, checkNoEmptyMajority } from "../../zookeeper/server/start-checks";
import { checkNoUnfencedQuorum } from "../../zookeeper/steps/fence/unfenced-quorum";
import { stageOlderData } from "../../zookeeper/steps/older-data/stage";
import { tail } from "../../zookeeper/steps/tail/tail";
import { listSeenNames, type ObservedRollback } from "./facts";
import { findWriteBaseline } from "./split-brain/writes-in-original-files";

/** The part of a rollback's facts that decides what it loses. */
type LossFacts = Omit<ObservedRollback, "reachable" | "usesStandby">;

/** Returns the donor's problems. If there is no donor, asks for consent to the first loss. */
export async function checkDataLoss(facts: LossFacts): Promise<readonly Problem[]> {
  const { runtime, donor, source } = facts;
  if (!restartsOnOwnFiles(facts)) return donor.problems;
  const { servers } = source.withHosts(runtime).selectServers(listSourceServersWithData(facts));
  const lastKeptWrite = await findLastKeptWrite(servers);
  return checkConsentToLoseTarget(facts, lastKeptWrite);
}

/** Asks for consent to the second loss, if the source must restart on its own files and a majority lacks them. */
export function checkConsentToEmptySource(facts: LossFacts): Problem[] {
  if (!restartsOnOwnFiles(facts)) return [];
  const { runtime, source, members: sourceMembers, history } = facts;
  // The source's files should reach up to the last transaction that the migration has copied from them.
  const lastCopiedZxid = toZxid(findWriteBaseline(history, "source")?.zxid);
  const emptyMajorityProblems = checkNoEmptyMajority(source, sourceMembers, lastCopiedZxid);
  if (emptyMajorityProblems.length === 0) return [];

  const loss = describeSourceLoss(facts, lastCopiedZxid);
  if (runtime.consent.accepts(loss)) return [];
  return emptyMajorityProblems.map((problem) => addLossOffer(problem, runtime.consent.offer(loss)));
}

/** Refuses to open the source beside a target that still runs on hosts which SSH does not reach. */
export function checkTargetCanBeFenced({ runtime, source, ensembles }: LossFacts): Promise<Problem[]> {
  const reachable = listSeenNames(ensembles.target);
  return checkNoUnfencedQuorum(
    { from: runtime.ensemble("target"), to: source.withHosts(runtime) },
    reachable,
  );
}

/**
 * Whether an interrupted restart of the source on its own files may be finished: the operator has accepted every loss, and
 * the target can be fenced.
 */
export async function mayRestartOnOwnFiles(facts: LossFacts, interrupted: Run): Promise<boolean> {
  // Take the last kept write from the plan instead of the hosts, because the run may have replaced their logs already.
  // That is safe, since the run itself refuses data that is older than it was planned for.
  const lastKeptWrite = stageOlderData.findParams(interrupted.plan)?.lastWrite;
  const unacceptedLosses = [
    ...checkConsentToLoseTarget(facts, lastKeptWrite),
    ...checkConsentToEmptySource(facts),
  ];
  if (unacceptedLosses.length > 0) return false;
  return (await checkTargetCanBeFenced(facts)).length === 0;
}

/** Whether no server of the target has the files to be a donor. */
function restartsOnOwnFiles({ donor }: LossFacts): boolean {
  return !donor.chosen;
}

function listSourceServersWithData({ members: sourceMembers }: LossFacts): string[] {
  return listServerNames({ servers: sourceMembers.filter(hasTransactionsOrPartialCopy) });
}

function checkConsentToLoseTarget(facts: LossFacts, lastKeptWrite: LoggedWrite | undefined): Problem[] {
  const { runtime, donor } = facts;
  const loss = describeTargetLoss(facts, lastKeptWrite);
  if (runtime.consent.accepts(loss)) return [];
  return [
    ...donor.problems,
    {
      code: "rollback-without-complete-data",
      where: "target",
      message:
        "no server has a complete set of data files. A rollback needs one, to bring back what was written since the move.",
      ...advise`Bring back a host with an intact disk. ${OR}Or roll back without the target's data, with ${setting("active", "source")}. ${runtime.consent.offer(loss)}`,
    },
  ];
}

function describeTargetLoss(facts: LossFacts, lastKeptWrite: LoggedWrite | undefined): Loss {
  const { runtime, history, ensembles } = facts;
  const cutoverZxid = toZxid(tail.findResult(history.findLastMoveTo("target"))?.lastZxid);
  const target = runtime.ensemble("target");
  const lostWrites: Loss = {
    kind: "whole-target",
    continues: "source",
    run: history.lastMoveId,
    hosts: listServerNames(target),
    zxid: cutoverZxid,
    // The last kept write can change after the operator has consented: a standby copies newer data to the source, and
    // discarding the standby restores the older files. The old token must not accept that greater loss.
    evidence: lastKeptWrite?.zxid,
    outcome: describeOwnFiles(facts, lastKeptWrite),
  };
  // If a quorum of the target cannot be stopped either, the consent has to cover that too.
  return addUnfencedQuorum(lostWrites, target, ensembles.target);
}

/**
 * Returns the end of the sentence "The source would continue …", with which `Consent.offer` describes a loss. The
 * source's files may be newer than the migration, if a standby has filled them.
 */
function describeOwnFiles({ history }: LossFacts, lastKeptWrite: LoggedWrite | undefined): string {
  if (lastKeptWrite)
    return `with its own files, which have ${describeKeptWrites(lastKeptWrite)}. Every later write would be lost`;
  const begun = history.findLastMoveTo("target")?.begun;
  const migration = begun === undefined ? "the migration" : `the migration that began at ${begun}`;
  return `with its own files. Every write since the cutover of ${migration} would be lost, unless a standby or an unfinished rollback has copied it`;
}

function describeSourceLoss(facts: LossFacts, lastCopiedZxid: bigint | undefined): Loss {
  const survivors = listSourceServersWithData(facts);
  const outcome =
    survivors.length > 0
      ? `with the files of ${survivors.join(", ")}, which may lack even writes from before the move`
      : "with an EMPTY tree";
  return {
    kind: "source-majority",
    continues: "source",
    run: facts.history.lastMoveId,
    hosts: listServerNames(facts.source).filter((name) => !survivors.includes(name)),
    zxid: lastCopiedZxid,
    outcome,
  };
}

/** The journal stores zxids as strings. */
function toZxid(stored: string | undefined): bigint | undefined {
  return stored === undefined ? undefined : BigInt(stored);
}
