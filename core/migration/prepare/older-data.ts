/**
 * Plans restarts on *older data*, that is, on files that lack writes which clients have seen. Rollbacks and
 * installations plan their own such restarts. This file has two other parts:
 * - A consumer whose driver has an `OlderDataProcedure` is *held* (kept from writing) before such a restart, and its
 * state in ZooKeeper is *rebuilt* afterwards.
 * - If an ensemble has lost data while an unfinished move had it stopped, all its servers get the best surviving copy
 * before the undo starts them again. This is called the *exchange*.
 */
import { getConsumerDriver, type Consumer } from "../../consumers/drivers";
import { Refusal } from "../../engine/errors";
import type { Run } from "../../engine/journal";
import type { ActiveSide } from "../../engine/operation";
import { buildStages, type Plan, type Stage } from "../../engine/step";
import type { Row } from "../../report/model";
import { observeEnsemble, type EnsembleFacts } from "../../zookeeper/observation/observe";
import { listServerNames } from "../../zookeeper/server/ensemble";
import { hasEmptiedFiles, type DataBaseline } from "../../zookeeper/server/lineage";
import { hasTransactions, toMemberData } from "../../zookeeper/server/member-data";
import { exchangeOlderData } from "../../zookeeper/steps/older-data/exchange";
import { olderDataSteps } from "../../zookeeper/steps/older-data/steps";
import { reviewSurvivors } from "../../zookeeper/steps/older-data/survivors";
import { abandonStep } from "../../zookeeper/steps/service/stop";
import { buildConsumerContext } from "../declared-consumers";
import { getRecordedEnsemble } from "../inputs/sides";
import { planHold } from "../plan/consumer-fence";
import { planRebuild } from "../plan/consumer-stages";
import {
  checkConsumersReadyForOlderData,
  describeOlderData,
  listConsumersThatUsed,
} from "../preflight/clients/older-data";
import { findDataBaseline } from "../preflight/data/data-baseline";
import type { MigrationContext } from "../state/context";
import type { History } from "../state/history";
import { isDataInMemory, listMemberData } from "./surviving-data";
import { isRollbackNext } from "./undo-losses";

/** Plans the steps that keep each consumer from acting on the older data until it is rebuilt. */
export function planConsumerHolds(
  context: MigrationContext,
  consumers: readonly Consumer[],
  to: ActiveSide,
): Stage[] {
  const subjects = consumers.map((consumer) => buildConsumerContext(context, consumer, { kind: "move", to }));
  return buildStages("fence", subjects.flatMap(planHold));
}

/**
 * Plans the rebuild of each consumer that is held.
 * @param options.presumesHeld whether a consumer that cannot be asked is included, so that the run fails
 */
export async function planConsumerRebuilds(
  context: MigrationContext,
  to: ActiveSide,
  { presumesHeld = false } = {},
): Promise<Stage[]> {
  const rebuilds = context.args.consumers.map(async (consumer) => {
    const procedure = getConsumerDriver(consumer).olderData?.procedure;
    const subject = buildConsumerContext(context, consumer, { kind: "move", to });
    if (!procedure) return [];
    const isHeld = (await procedure.isHeld(subject)) ?? presumesHeld;
    return isHeld ? planRebuild(subject) : [];
  });
  return buildStages("release", (await Promise.all(rebuilds)).flat());
}

/**
 * Plans the exchange of the active side's data, if that side has lost writes since the move stopped it, and the user
 * accepts that. The plan starts no server, because the move's destination may be open to clients until the undo.
 *
 * @param isLossAccepted whether the user has given the token for that loss (`undo-losses.ts`)
 * @returns undefined in these cases:
 *   - a rollback comes next
 *   - the loss is not accepted, and no interrupted exchange has to be finished. The undo then refuses the loss
 *   - the data is still in the servers' memory
 *   - no server has any transaction left to give to the others
 * @throws Refusal if the data is not usable, or a consumer cannot be held
 */
export async function planOlderDataForUndo(
  context: MigrationContext,
  move: Run,
  isLossAccepted: boolean,
): Promise<{ readonly plan: Plan; readonly rows: readonly Row[] } | undefined> {
  const { runtime, history } = context;
  const side = history.active;
  if (isRollbackNext(context)) return undefined;
  const ensemble = getRecordedEnsemble(runtime, history.runs, side);
  const mayExchange = isLossAccepted || isExchangeInterrupted(history, move);
  if (!mayExchange) return undefined;

  const facts = await observeEnsemble(ensemble);
  if (isDataInMemory(ensemble, facts)) return undefined;
  const baseline = findDataBaseline(history, side);
  const survivors = listSurvivors(facts, baseline);
  if (survivors.length === 0) return undefined;
  const members = listMemberData(facts);
  const knownZxids = [baseline.zxid, ...members.map(({ fileZxid }) => fileZxid)];
  const { data, description } = await reviewSurvivors(ensemble.selectServers(survivors), knownZxids);
  const consumers = listConsumersThatUsed(context, side);
  const problems = await checkConsumersReadyForOlderData(context, consumers, side);
  if (problems.length > 0) throw new Refusal(problems);

  const reachable = ensemble.selectServers(listServerNames({ servers: members }));
  const stages = [
    ...planConsumerHolds(context, consumers, side),
    ...buildStages(
      "copy",
      reachable.servers.map((server) => abandonStep(ensemble, server)),
      ...olderDataSteps(reachable, data),
    ),
  ];
  return {
    plan: { title: `give the ${side} older data`, operation: { kind: "maintenance" }, stages },
    rows: describeOlderData(description, consumers),
  };
}

/** Whether an earlier exchange for the undo of this move has begun to replace the servers' files, and has not ended. */
function isExchangeInterrupted({ runs }: History, move: Run): boolean {
  const laterRuns = runs.slice(runs.findIndex(({ id }) => id === move.id) + 1);
  const exchange = laterRuns.findLast(({ plan }) => exchangeOlderData.isIn(plan));
  if (!exchange || exchange.outcome) return false;
  return exchange.begunSteps.some(({ kind }) => kind === exchangeOlderData.kind);
}

/** Names the servers that have transactions. Those whose files were emptied count only if there are no others. */
function listSurvivors({ servers }: EnsembleFacts, baseline: DataBaseline): string[] {
  const holders: string[] = [];
  const notEmptied: string[] = [];
  for (const { server, seen } of servers) {
    if (!seen) continue;
    const member = toMemberData(server.name, seen);
    if (!hasTransactions(member)) continue;
    holders.push(member.name);
    if (!hasEmptiedFiles(seen, member.fileZxid ?? 0n, baseline)) notEmptied.push(member.name);
  }
  return notEmptied.length > 0 ? notEmptied : holders;
}
