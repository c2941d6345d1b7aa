/**
 * Observes a migration's consumers on their hosts, through their drivers, before a move or a repointing is planned.
 *
 * Some consumers keep working although a few of their hosts are down. Such hosts are *deferred*: the driver is shown a
 * consumer without them, and a later `pulumi up` repoints them (`state/deferred-hosts.ts`).
 */
import { listHostNames } from "../../arguments/hosts";
import { loadConfigFiles, type LoadedConfigFile } from "../../consumers/config-files";
import { findDownHostsAfresh } from "../../consumers/down-hosts";
import type { CommonFacts, ConsumerContext, ConsumerState, Deferral } from "../../consumers/driver";
import { getConsumerDeclaration, getConsumerDriver, type Consumer } from "../../consumers/drivers";
import { askEach, listEvidence } from "../../engine/ask";
import type { ActiveSide } from "../../engine/operation";
import type { MigrationContext } from "../state/context";
import { getDeferralLimit, omitHosts } from "../state/deferred-hosts";
import { buildConsumerContext, type ConsumerOperation } from "./driver-context";
import { requireTrustedCommands } from "./trusted-commands";

/** Observes all consumers concurrently, before a move to the given side. */
export function observeConsumers(context: MigrationContext, to: ActiveSide): Promise<ConsumerState[]> {
  const { consumers } = context.args;
  return Promise.all(
    consumers.map((consumer) => observeConsumerDeferringDownHosts(context, consumer, { kind: "move", to })),
  );
}

/**
 * Finds the consumer's hosts that are down, and observes the remaining hosts. If too many are down, all hosts are
 * observed instead, so that the driver's checks report those that do not answer.
 */
export async function observeConsumerDeferringDownHosts(
  context: MigrationContext,
  consumer: Consumer,
  operation: ConsumerOperation,
): Promise<ConsumerState> {
  const deferral = await findDeferral(context, consumer);
  if (!deferral) return observeConsumer(context, consumer, operation);
  const state = await observeRemainingHosts(context, consumer, { operation, downHosts: deferral.downHosts });
  return { ...state, deferral };
}

/** Observes the consumer on all of its hosts, and defers none. */
export function observeConsumer(
  context: MigrationContext,
  consumer: Consumer,
  operation: ConsumerOperation,
): Promise<ConsumerState> {
  return observeRemainingHosts(context, consumer, { operation, downHosts: [] });
}

/**
 * Finds the hosts that are down, and how many more may go down.
 * @returns undefined if the consumer needs all of its hosts, or if more are down than it can do without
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

async function observeRemainingHosts(
  context: MigrationContext,
  consumer: Consumer,
  { operation, downHosts }: { readonly operation: ConsumerOperation; readonly downHosts: readonly string[] },
): Promise<ConsumerState> {
  // The context is built for the whole consumer, because its history must also cover the hosts that are down: an
  // earlier repointing may have deferred these very hosts. Only then is the consumer replaced with its reachable part.
  const reachablePart = omitHosts(consumer, downHosts);
  const driverContext = {
    ...buildConsumerContext(context, consumer, operation),
    consumer: reachablePart,
    downHosts,
  };
  const { past } = driverContext;

  // A driver observes by running some of the consumer's commands, so their programs must be trustworthy. If a move has
  // cut the consumer off, checking the same commands again would prolong its write pause.
  const isCutOffByMove = past.precedingMove.kind === "fenced";
  await requireTrustedCommands(context, reachablePart, { skipsAlreadyChecked: isCutOffByMove });

  const [facts, meetsOlderData] = await Promise.all([
    getConsumerDriver(consumer).observe(driverContext),
    isHeldAfterMoveToOlderData(driverContext),
  ]);
  const files = await loadReadableFiles(driverContext, facts);
  return { consumer: reachablePart, past, facts, files, meetsOlderData };
}

/**
 * A move may restart ZooKeeper on data that is older than what the consumer has seen. Some consumers would then damage
 * their own data, so the move *holds* them: it keeps them from writing until their state is rebuilt. The repointing has
 * to do that rebuilding, and learns that it is needed by looking for the hold on the consumer's hosts.
 * @returns undefined if the question does not arise, or if the answer depends on a host that is down
 */
async function isHeldAfterMoveToOlderData(
  driverContext: ConsumerContext<Consumer>,
): Promise<boolean | undefined> {
  // Before a move there is nothing to look for, because the move itself knows whether it brings older data.
  if (driverContext.operation !== "repoint") return undefined;
  // Only the drivers of consumers that need a hold have such a procedure.
  const holdProcedure = getConsumerDriver(driverContext.consumer).olderData?.procedure;
  return holdProcedure?.isHeld(driverContext);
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
