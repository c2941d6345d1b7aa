/**
 * Observes a migration's consumers on their hosts, through their drivers, before a move or a repointing is planned. Hosts that
 * are down are left out if the consumer can do without them (`state/deferred-hosts.ts`).
 */
import { listHostNames } from "../../arguments/hosts";
import { loadConfigFiles, type LoadedConfigFile } from "../../consumers/config-files";
import { findDownHostsAfresh } from "../../consumers/down-hosts";
import type {
  CommonFacts,
  ConsumerContext,
  ConsumerHistory,
  ConsumerState,
  Deferral,
  PrecedingMove,
} from "../../consumers/driver";
import { getConsumerDeclaration, getConsumerDriver, type Consumer } from "../../consumers/drivers";
import { selectPlainOrTlsEnsembles } from "../../consumers/secure";
import { askEach, listEvidence } from "../../engine/ask";
import type { Run } from "../../engine/journal";
import type { ActiveSide, Move, Repointing } from "../../engine/operation";
import { getMoveEnsembles } from "../inputs/sides";
import type { ConsumerStateName } from "../state/consumer-state";
import type { MigrationContext } from "../state/context";
import { getDeferralLimit, omitHosts, readDeferredHosts } from "../state/deferred-hosts";
import type { History } from "../state/history";
import { CONSUMER_STATES, isRepointed } from "../state/state-table";
import { requireTrustedCommands } from "./trusted-commands";

/** The operation for which a consumer is observed, and the side to which that leads. */
type ConsumerOperation = Pick<Move | Repointing, "kind" | "to">;

/** Observes all consumers concurrently, before a move to the given side. */
export function observeConsumers(context: MigrationContext, to: ActiveSide): Promise<ConsumerState[]> {
  const { consumers } = context.args;
  return Promise.all(
    consumers.map((consumer) => observeConsumerWithoutDownHosts(context, consumer, { kind: "move", to })),
  );
}

/**
 * Observes the consumer without its hosts that are down. If it cannot do without them, all its hosts are observed, and
 * its driver's checks then report those that are down.
 */
export async function observeConsumerWithoutDownHosts(
  context: MigrationContext,
  consumer: Consumer,
  operation: ConsumerOperation,
): Promise<ConsumerState> {
  const deferral = await findDeferral(context, consumer);
  if (!deferral) return observeConsumer(context, consumer, operation);
  const state = await observeConsumer(context, consumer, { ...operation, downHosts: deferral.downHosts });
  return { ...state, deferral };
}

/**
 * Finds the hosts that are down, and how many more may go down.
 * @returns undefined if the consumer cannot do without them
 */
async function findDeferral(
  { runtime }: MigrationContext,
  consumer: Consumer,
): Promise<Deferral | undefined> {
  const maxDownHosts = getDeferralLimit(consumer);
  if (maxDownHosts === 0) return undefined;
  const downHosts = await findDownHostsAfresh(runtime, listHostNames(getConsumerDeclaration(consumer).hosts));
  if (downHosts.length > maxDownHosts) return undefined;
  return { downHosts, spareHostCount: maxDownHosts - downHosts.length };
}

/** @param options.downHosts the hosts to leave out. @default none */
export async function observeConsumer(
  context: MigrationContext,
  consumer: Consumer,
  { downHosts = [], ...operation }: ConsumerOperation & { readonly downHosts?: readonly string[] },
): Promise<ConsumerState> {
  // The driver gets only the reachable part of the consumer. The history is still read for the whole consumer, because
  // it lists the hosts that an earlier repointing has deferred, and these may be the ones that are down.
  const reachablePart = omitHosts(consumer, downHosts);
  const wholeContext = buildConsumerContext(context, consumer, operation);
  const driverContext = { ...wholeContext, consumer: reachablePart, downHosts };
  const { past } = driverContext;

  // A driver observes by running some of the consumer's commands, so their programs must be trustworthy. If a move has
  // cut the consumer off, checking the same commands again would prolong its write pause.
  const isCutOffByMove = past.precedingMove.kind === "fenced";
  await requireTrustedCommands(context, reachablePart, { skipsAlreadyChecked: isCutOffByMove });

  const [facts, meetsOlderData] = await Promise.all([
    getConsumerDriver(consumer).observe(driverContext),
    observeMeetsOlderData(driverContext),
  ]);
  const files = await loadReadableFiles(driverContext, facts);
  return { consumer: reachablePart, past, facts, files, meetsOlderData };
}

/**
 * Whether the destination has older data than the consumer has seen. A move to older data *holds* such a consumer, that
 * is, keeps it from writing, so a repointing learns the answer by looking for the hold.
 * @returns undefined before a move, whose own preparation knows which data it brings, and for a driver that needs no
 *   hold
 */
async function observeMeetsOlderData(driverContext: ConsumerContext<Consumer>): Promise<boolean | undefined> {
  if (driverContext.operation !== "repoint") return undefined;
  return getConsumerDriver(driverContext.consumer).olderData?.procedure?.isHeld(driverContext);
}

/**
 * Loads the consumer's configuration files. Skips the hosts on which that fails, because the driver's checks report
 * them.
 */
async function loadReadableFiles(
  driverContext: ConsumerContext<Consumer>,
  facts: CommonFacts,
): Promise<LoadedConfigFile[]> {
  const { consumer, runtime } = driverContext;
  const hostNames = listHostNames(getConsumerDeclaration(consumer).hosts);
  const filesByHost = await askEach(hostNames, async (name) => {
    const hostContext = { ...driverContext, facts, host: runtime.host(name) };
    return loadConfigFiles(hostContext, await getConsumerDriver(consumer).configFiles(hostContext));
  });
  return listEvidence(filesByHost).flat();
}

/**
 * Whether the consumer may have written to `to` before its repointing, because a server that the move had stopped was
 * started again. See `ConsumerDriver.hasPossibleWrites`.
 */
export async function mayHaveWritten(
  context: MigrationContext,
  consumer: Consumer,
  to: ActiveSide,
): Promise<boolean> {
  const driver = getConsumerDriver(consumer);
  if (!driver.hasPossibleWrites) return false;
  return driver.hasPossibleWrites(buildConsumerContext(context, consumer, { kind: "move", to }));
}

/** Builds the input with which a driver queries the consumer's hosts. */
export function buildConsumerContext(
  { runtime, args, history }: MigrationContext,
  consumer: Consumer,
  { kind: operation, to: side }: ConsumerOperation,
): ConsumerContext<Consumer> {
  const { from, to } = selectPlainOrTlsEnsembles(consumer, getMoveEnsembles(args, side));
  return {
    runtime,
    consumer,
    from: from.withHosts(runtime),
    to: to.withHosts(runtime),
    past: getConsumerHistory(history, consumer),
    operation,
  };
}

/** Tells a driver what earlier runs have done to its consumer. */
function getConsumerHistory(history: History, consumer: Consumer): ConsumerHistory {
  const { name } = consumer;
  const state = history.getConsumerState(name);
  return {
    precedingMove: findPrecedingMove(history, state),
    placement: history.getPlacement(name),
    hasRunningWriters: state !== "stopped" && state !== "paused",
    knowsOnlySource: !history.runs.some((run) => isRepointingToTarget(run, name)),
    deferredHosts: readDeferredHosts(history, consumer).declared,
    findLastResult: history.findLastResult,
  };
}

function findPrecedingMove(history: History, state: ConsumerStateName): PrecedingMove {
  const move = history.findLastMoveTo(history.active);
  if (!move || isRepointed(state)) return { kind: "none" };
  if (CONSUMER_STATES[state].reachesData === "by forwarding") return { kind: "forwarded", plan: move.plan };
  return { kind: "fenced", id: move.id, plan: move.plan };
}

function isRepointingToTarget({ plan: { operation } }: Run, consumerName: string): boolean {
  return operation.kind === "repoint" && operation.consumer === consumerName && operation.to === "target";
}
