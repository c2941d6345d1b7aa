/**
 * Finds out whether the pin of an interrupted move still holds.
 *
 * Before its commit, a move *pins* the ensemble `from`: it stops a quorum of the servers, and disables them so that they
 * cannot start. If the run dies after that, nobody can write. An operator may end that outage by enabling and starting
 * the servers by hand, which *lifts* the pin.
 */
import { askEach, listEvidence, selectConfirmed } from "../../../engine/ask";
import type { Problem } from "../../../engine/errors";
import type { Run } from "../../../engine/journal";
import { observeServer } from "../../../zookeeper/observation/client-access";
import { listServerNames, type Ensemble, type Server } from "../../../zookeeper/server/ensemble";
import { readFence } from "../../../zookeeper/server/fence/fence";
import type { Writes } from "../../../zookeeper/server/writes-since";
import { readArmedFence } from "../../../zookeeper/steps/fence/arm";
import type { MigrationContext } from "../../state/context";
import { readWritesSincePinned } from "./abandoned-writes";
import { reportServersOpenToClients } from "./serving-again";

export type Pin =
  /** Nothing suggests that `from` has served since it was pinned. */
  | { readonly state: "holds" }
  /** No sign of use was found, but servers may have served unnoticed on hosts that cannot be reached. */
  | { readonly state: "unconfirmed"; readonly unreachableHosts: readonly string[] }
  /** Servers accept clients again, or clients have written there since the pin, or both. */
  | { readonly state: "lifted"; readonly openServerProblems: readonly Problem[]; readonly writes: Writes };

export interface PinObservation {
  readonly pin: Pin;
  /** Whether a host of `from` has already executed its part of the commit, which sends its clients to the destination. */
  readonly hasRedirectedClients: boolean;
}

/** What one host says of its server. */
interface FenceReport {
  readonly isDisabled: boolean;
  readonly isPinned: boolean;
  readonly hasCommitted: boolean;
}

/**
 * Clients are waiting, so this first asks the hosts only whether their servers are still pinned, which is quick. The servers
 * and their logs are examined only if too few hosts confirm that.
 */
export async function observePin(
  context: MigrationContext,
  from: Ensemble,
  run: Run,
): Promise<PinObservation> {
  // Pinning a majority of the voters is normally enough. With weighted votes or an oracle, every member must be pinned.
  const { isEnough, needsEveryMember } = readArmedFence(from, run);
  const { servers } = needsEveryMember ? from : from.voters;
  const reports = await askEach(servers, readFenceReport);
  const hasRedirectedClients = listEvidence(reports).some(({ hasCommitted }) => hasCommitted);

  const pinned = selectConfirmed(reports, ({ isPinned }) => isPinned);
  if (isEnough(listServerNames({ servers: pinned })))
    return { pin: { state: "holds" }, hasRedirectedClients };

  const seenDisabled = selectConfirmed(reports, ({ isDisabled }) => isDisabled);
  const couldQuorumStart = servers.length - seenDisabled.length >= from.quorum;
  const pin = await examineServers(context, { from, run, needsEveryMember, couldQuorumStart });
  return { pin, hasRedirectedClients };
}

async function readFenceReport(server: Server): Promise<FenceReport> {
  const [fence, isDisabled] = await Promise.all([readFence(server.endpoint), server.isDisabled()]);
  // The recorded state of the fence says nothing once somebody has enabled the server again.
  if (!isDisabled) return { isDisabled, isPinned: false, hasCommitted: false };
  const hasCommitted = fence?.state === "committed";
  return { isDisabled, isPinned: hasCommitted || fence?.state === "pinned", hasCommitted };
}

/** A pin that too few hosts have confirmed. */
interface DoubtfulPin {
  readonly from: Ensemble;
  readonly run: Run;
  readonly needsEveryMember: boolean;
  /** Whether a quorum of the servers was not seen to be disabled. */
  readonly couldQuorumStart: boolean;
}

/** Looks for signs that `from` has served: servers that accept clients now, and clients' writes in the logs. */
async function examineServers(
  context: MigrationContext,
  { from, run, needsEveryMember, couldQuorumStart }: DoubtfulPin,
): Promise<Pin> {
  const statuses = await Promise.all(from.servers.map(observeServer));
  const openServerProblems = await reportServersOpenToClients(context, from.side, statuses);
  const writes = await readWritesSincePinned(from, run);
  if (openServerProblems.length > 0 || writes.state === "known")
    return { state: "lifted", openServerProblems, writes };

  // Servers may have served unnoticed if a quorum of them could start, and too few logs are readable to rule that out.
  // If every member had to be pinned, not even the logs of a majority rule out a write on the others.
  const mayHaveServed = needsEveryMember || (couldQuorumStart && writes.state === "unknown");
  const unreachableHosts = statuses.filter(({ answer }) => !answer).map(({ name }) => name);
  if (mayHaveServed && unreachableHosts.length > 0) return { state: "unconfirmed", unreachableHosts };
  return { state: "holds" };
}
