/**
 * Chooses the servers that take part in a rollback of the whole ensemble, and tells what is possible with them. Hosts of either
 * side may be down or broken, so a rollback works with one server of the target, the *donor*, whose files it copies, and with
 * the *usable* servers of the source, which receive them. Changes nothing.
 */
import { gatherInOrder } from "../../engine/errors/combine-failures";
import { listSteps } from "../../engine/step";
import {
  chooseMigrationDonor,
  chooseRollbackDonor,
  type DonorChoice,
} from "../../zookeeper/observation/donor";
import type { Ensemble } from "../../zookeeper/server/ensemble";
import type { MemberData } from "../../zookeeper/server/member-data";
import { cutover } from "../../zookeeper/steps/cutover/cutover";
import { freeze } from "../../zookeeper/steps/fence/freeze";
import { applyObservedTraits, completeSourceForRollback } from "../inputs/traits";
import { classifyClients, type ClassifiedClients } from "../preflight/clients/clients";
import { findDataBaseline } from "../preflight/data/data-baseline";
import { listSeenNames, type Ensembles } from "../preflight/facts";
import { canCloseHosts } from "../preflight/network/closable";
import { findReplicationBlocker } from "../preflight/settings/check-live";
import type { MigrationContext } from "../state/context";
import type { History } from "../state/history";
import { chooseSourceServers, type SourceServers } from "./choose-source-servers";
import { listHostsThatFailedTwice } from "./failed-hosts";
import { listMemberData } from "./surviving-data";

export interface Participants {
  readonly source: Ensemble;
  readonly target: Ensemble;
  /** What the servers of each side show. */
  readonly facts: Ensembles;
  /** The donor, or the reasons why there is none. */
  readonly donor: DonorChoice;
  /** The usable servers of the source, and the problems and warnings about the others. */
  readonly sourceServers: SourceServers;
  /** The target's clients. */
  readonly clients: ClassifiedClients;
  /** Whether the rollback continues a standby, which has copied the data to the source in advance. */
  readonly usesStandby: boolean;
}

export async function chooseParticipants(context: MigrationContext, facts: Ensembles): Promise<Participants> {
  const { runtime, history } = context;
  const target = runtime.ensemble("target");
  const source = readSourceWithTraits(context, facts);

  // A standby has already checked and replaced the source's data, so the rollback needs no snapshot of the target. It
  // continues the standby, provided that the target has a leader to replicate from and that every old host answers.
  const leaderAsDonor = chooseMigrationDonor(facts.target);
  const isWholeSourceReachable = facts.source.servers.every(({ seen }) => seen);
  if (history.standby && leaderAsDonor.chosen && isWholeSourceReachable) {
    const sourceServers = { usable: listSeenNames(facts.source), problems: [], warnings: [] };
    const clients = await classifyClients(context, target, facts.target);
    return { source, target, facts, donor: leaderAsDonor, sourceServers, clients, usesStandby: true };
  }

  // Choosing the donor takes long, but only reads files. The clients are listed last, because choosing the source's servers
  // connects to the target's leader.
  const observeServersAndClients = async () => ({
    sourceServers: await chooseSourceServers(context, source.withHosts(runtime), facts),
    clients: await classifyClients(context, target, facts.target),
  });
  const donorFacts = {
    ...facts.target,
    consent: runtime.consent,
    occasion: history.occasion,
    baseline: findDataBaseline(history, "target"),
  };
  const [donor, serversAndClients] = await gatherInOrder([
    chooseRollbackDonor(target, donorFacts),
    observeServersAndClients(),
  ]);
  return { source, target, facts, donor, ...serversAndClients, usesStandby: false };
}

/**
 * The arguments lack the source's *traits*, such as its version and limits. Running servers report them, but the source is
 * normally stopped, so the rest comes from what the migration has recorded in its plan.
 */
function readSourceWithTraits({ runtime, history }: MigrationContext, facts: Ensembles): Ensemble {
  const withObservedTraits = applyObservedTraits(runtime.ensemble("source"), facts.source);
  return completeSourceForRollback(withObservedTraits, facts.source, history.findLastMoveTo("target"));
}

/** Describes the data files on each usable server of the source. */
export function listUsableSourceFiles({ facts, sourceServers }: Participants): MemberData[] {
  return listMemberData(facts.source).filter(({ name }) => sourceServers.usable.includes(name));
}

/** Whether a firewall rule can keep clients off the source's servers until the rollback commits. */
export async function canCloseSource(
  history: History,
  { source, sourceServers }: Participants,
): Promise<boolean> {
  const { usable } = sourceServers;
  if (!wasSourceClosableInMigration(history)) return false;
  // A host with deferred steps has missed the end of the migration, so its server may never have been disabled. If the
  // rollback does without that host too, the server may come back and join, with its client port open.
  const hasStrayServer = listSteps({ stages: history.deferred }).some(({ host }) => !usable.includes(host));
  if (hasStrayServer) return false;
  return canCloseHosts(source.selectServers(usable));
}

/**
 * This tool must still reach a closed server, at its reserved address. The source's servers are stopped now, so that cannot be
 * tried, and the migration's plan has to tell.
 */
function wasSourceClosableInMigration(history: History): boolean {
  const plan = history.findLastMoveTo("target")?.plan;
  if (!plan) return false;
  // Only a live migration has this step, and it is planned only if the source is closable.
  if (cutover.isIn(plan)) return true;
  // A migration by snapshot has recorded the answer. In a migration, `from` is the source.
  return freeze.findParams(plan)?.fromIsClosable === true;
}

/** Live replication needs a leader, and the relay needs every host, because any server may become the leader. */
export function canReplicateLive(history: History, participants: Participants): boolean {
  const { source, target, facts, donor, sourceServers } = participants;
  if (donor.chosen?.donorLeads !== true) return false;
  const broken = listHostsThatFailedTwice(history);
  if (target.servers.some(({ name }) => broken.includes(name))) return false;
  if (findReplicationBlocker(source) !== undefined) return false;
  const isWholeTargetReachable = listSeenNames(facts.target).length === target.servers.length;
  return isWholeTargetReachable && sourceServers.usable.length === source.servers.length;
}
