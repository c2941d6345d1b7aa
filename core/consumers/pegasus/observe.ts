/**
 * Observes a Pegasus cluster before a move or a repointing is checked and planned, and returns the facts in `facts.ts`.
 * Changes nothing.
 *
 * 1. Read from the journal where earlier moves have left the cluster (`history.ts`).
 * 2. Inspect the host of each meta server, or "meta" (`observe-metas.ts`).
 * 3. Ask the leading meta for the tables and replica servers. Only Pegasus's shell is used for this, because an HTTP
 *    request would crash a meta that is starting.
 * 4. Observe the replica servers and the metadata (`observe-cluster.ts`). If no meta runs, and the user wants Pegasus to
 *    rebuild its metadata (`method: recover`), rely on the user's list of replica servers instead
 *    (`observe-replica-list.ts`).
 * 5. Add what only some operations need: the metas that have strayed to the old ensemble, and Pegasus's release.
 */
import { ask, isConfirmed, RETHROW_FAILED } from "../../engine/ask";
import type { CommonFacts, ConsumerContext } from "../driver";
import type { PegasusArgs } from "./args";
import { usesSasl } from "./config";
import {
  areMetasUnexpectedlyDown,
  wereMetasStoppedEarlier,
  type MetaFacts,
  type PegasusFacts,
} from "./facts";
import { readJournalFacts, type JournalFacts } from "./history";
import { findMetasOnOrigin } from "./locate-metas";
import { observeWithLeader, observeWithoutLeader } from "./observe-cluster";
import { observeMetas } from "./observe-metas";
import { observeReplicaList } from "./observe-replica-list";
import { observeCluster } from "./query-cluster";
import { listAliveAddresses } from "./read/nodes";
import { observeRelease, type ReleaseFacts } from "./release";
import { toRepointing } from "./repointing";
import { areAllMetasDown } from "./running-metas";
import { toShellLocation, type ShellLocation } from "./shell-location";
import { hasConfig, type Survey } from "./survey";
import { findAnyConfig, listEnsuredPaths, listLockQueuePaths, listRebuiltPaths } from "./znodes";

type PegasusContext = ConsumerContext<PegasusArgs>;

export async function observePegasus(context: PegasusContext): Promise<PegasusFacts & CommonFacts> {
  const { runtime, consumer } = context;
  const journal = readJournalFacts(context);
  const metas = await observeMetas(runtime, consumer);
  const shell = chooseShellLocation(consumer, metas);
  const facts = await observeFromBestSource({ runtime, consumer, journal, metas, shell });
  const strayMetas = await findStrayMetas(context, journal, facts);
  const release = await observeReleaseBeforeFence(context, facts);
  return {
    ...facts,
    ...release,
    strayMetas,
    excludedPaths: listLockQueuePaths(consumer, facts),
    rebuiltPaths: listRebuiltPaths(consumer, facts),
    ensuredPaths: returnsWithLogin(context, facts) ? undefined : listEnsuredPaths(consumer, facts),
  };
}

/** We cannot try a meta's SASL login, and must not refuse its rollback to ACLs that may name that login. */
function returnsWithLogin(context: PegasusContext, facts: PegasusFacts): boolean {
  const config = findAnyConfig(facts);
  return context.to.side === "source" && config !== undefined && usesSasl(config);
}

/** Unless the user has chosen where Pegasus's shell runs, it is tried first on a meta's host that has just answered. */
function chooseShellLocation(consumer: PegasusArgs, metas: readonly MetaFacts[]): ShellLocation {
  const endpoints = metas.map(({ name, port, names }) => ({ name, port, names }));
  return toShellLocation(consumer, endpoints, metas.find(isReachable)?.name);
}

function isReachable({ unreachable }: MetaFacts): boolean {
  return unreachable === undefined;
}

async function observeFromBestSource(survey: Survey): Promise<PegasusFacts> {
  const { runtime, shell, metas } = survey;
  const report = await observeCluster(runtime, shell, metas);
  if (report.ok) return observeWithLeader(survey, report.cluster);

  // The user's list is relied on only if every meta is known to be down. If a meta runs but does not answer, the
  // argument `shell` may simply be wrong, and the metadata may be intact.
  const whyNoCluster = report.reason;
  const areMetasDown = await confirmMetasAreDown(survey);
  const meta = metas.find(hasConfig);
  if (areMetasDown && meta && mayRecoverFromReplicaList(survey))
    return observeReplicaList(survey, { meta, whyNoCluster });
  return observeWithoutLeader(survey, { whyNoCluster, areMetasDown });
}

/** Metas that a move has stopped are expected to be silent, and do not count as down. Nor do metas on unreachable hosts. */
async function confirmMetasAreDown({ runtime, journal, metas }: Survey): Promise<boolean> {
  if (journal.stoppingMoveId !== undefined) return false;
  const answer = await ask(areAllMetasDown(runtime, metas), RETHROW_FAILED);
  return isConfirmed(answer);
}

function mayRecoverFromReplicaList({ consumer, journal }: Survey): boolean {
  // After a move that has left the metas running, they are due for a rolling restart, which rebuilds nothing.
  if (journal.unfencedMove) return false;
  return consumer.method === "recover" && consumer.replicaServers !== undefined;
}

/**
 * Finds the metas of a repointed cluster that somebody has started on the abandoned ensemble again.
 * @returns undefined unless a cluster that is already repointed is about to be repaired
 */
async function findStrayMetas(
  context: PegasusContext,
  journal: JournalFacts,
  facts: PegasusFacts,
): Promise<string[] | undefined> {
  const hasLedOnDestination = journal.newest === "destination";
  // Every move of the cluster makes a record, so a cluster without a record has never been moved.
  const hasBeenMoved = facts.record !== undefined;
  const awaitsRepointing = context.past.precedingMove.kind !== "none";
  const isAlreadyRepointed = hasLedOnDestination && hasBeenMoved && !awaitsRepointing;
  if (context.operation !== "repoint" || !isAlreadyRepointed) return undefined;
  return findMetasOnOrigin(context.runtime, facts.metas.filter(isReachable), toRepointing(context));
}

/** Reads Pegasus's version only before the metas are stopped. Afterwards the query would delay the waiting clients. */
async function observeReleaseBeforeFence(
  { runtime, consumer, operation }: PegasusContext,
  facts: PegasusFacts,
): Promise<ReleaseFacts> {
  if (operation !== "move" || wereMetasStoppedEarlier(facts)) return {};
  // The metas are asked, except in a recovery that begins while none of them runs.
  const asksReplicaServers = areMetasUnexpectedlyDown(facts) && consumer.method === "recover";
  const replicaServers = asksReplicaServers ? listAliveAddresses(facts.record?.nodes ?? []) : [];
  return observeRelease(runtime, facts.shell, replicaServers);
}
