/**
 * Builds the review of a move: what was observed, what will be done, and what it will cost. Pure.
 *
 * The review must stay identical unless something important changes, because the reviewed plan is compared with the
 * plan that `up` runs (see `bounds.ts`). It therefore omits zxids, sessions and times.
 */
import { computeFileChecksums } from "../../consumers/config-files";
import { formatHostList } from "../../engine/errors";
import { describeStepsInFull } from "../../engine/plan-text";
import { movesWholeEnsemble, type Route } from "../../engine/route";
import { isManaged } from "../../zookeeper/config/target";
import { countConnectionsByClient } from "../../zookeeper/observation/clients";
import { countZnodes } from "../../zookeeper/observation/observe";
import { hasLeader } from "../../zookeeper/protocol/srvr";
import type { Ensemble } from "../../zookeeper/server/ensemble";
import { chooseFollower } from "../../zookeeper/steps/rehearsal/choose-follower";
import { restartFollower } from "../../zookeeper/steps/rehearsal/restart-follower";
import { buildConsumerMove, describeConsumer } from "../declared-consumers";
import type { DataReview } from "../estimates/describe-data";
import type { ExpectedPause } from "../estimates/estimate-pause";
import type { EitherEnsemble, MigrationArgs } from "../inputs/args";
import type { MigrationFacts } from "../preflight/facts";
import type { PlannedMigration } from "../preflight/warnings";
import type { Inspection } from "../prepare/inspect-migration";
import { formatClients, formatOtherClients, listManualTasks, type ClientsBrief } from "./review-clients";
import type { RollbackTime } from "./rollback-time";

export interface Review extends Omit<DataReview, "pauseParts" | "preparation"> {
  /** One line that says what moves where, with the versions and all servers of both ensembles. */
  readonly moves: string;
  /** Connect strings. */
  readonly from: string;
  readonly to: string;
  readonly clients: readonly string[];
  /** The arguments that were discovered rather than set, such as `dataDir /var/lib/zookeeper`. */
  readonly discovered: readonly string[];
  /** The settings that the target inherits from the source, such as `tickTime=3000`. */
  readonly inherited: readonly string[];
  /** The source's settings that change or are dropped, such as `autopurge.purgeInterval=1 (becomes 24)`. */
  readonly notInherited: readonly string[];
  /** Settings that may be intended, but may cause problems. */
  readonly warnings: readonly string[];
  /** Checksums of the consumers' files at the time of the review. The diffs are in each repointing's own plan. */
  readonly files: Readonly<Record<string, string>>;
  readonly steps: readonly string[];
}

/** Short forms of the review's texts, for the terminal summary. */
export interface ReviewBrief extends ClientsBrief {
  /** Shortens {@link Review.moves} to the first and last server of each ensemble. */
  readonly move?: string;
  readonly pause: ExpectedPause;
  readonly preparation?: string;
  readonly rollbackTime?: RollbackTime;
  /** Which follower the rehearsal would restart now, and whose connections that breaks. Absent if none can be restarted. */
  readonly rehearsal?: string;
  readonly dataWarnings?: readonly string[];
  /** Consequences that the operator cannot act on. */
  readonly notes?: readonly string[];
  /** What no step does, and the operator has to. */
  readonly byHand: readonly string[];
}

export function reviewMigration(
  planned: PlannedMigration,
  inspection: Inspection,
): { readonly review: Review; readonly brief: ReviewBrief } {
  return { review: buildReview(planned, inspection), brief: buildBrief(planned, inspection) };
}

/** Summarises the facts that a migration was planned from, for its report. */
export function summarizeFacts(
  args: MigrationArgs,
  facts: MigrationFacts,
  route: Route,
): Record<string, string> {
  const { sourceFacts } = facts;
  const clients = formatClients(facts, args, route);
  const summary: Record<string, string> = {
    source: `ZooKeeper ${sourceFacts.version ?? "?"}, leader ${sourceFacts.leader?.name ?? "none"}`,
    znodes: `${countZnodes(sourceFacts)} when this move was planned; clients kept writing, so the copy may have another number`,
    clients: clients.length > 0 ? clients.join("\n") : "none connected",
  };
  for (const state of facts.consumers) {
    const { found } = describeConsumer(buildConsumerMove(args, state, route));
    if (found.length > 0) summary[state.consumer.name] = found.join("\n");
  }
  return summary;
}

function buildReview(planned: PlannedMigration, inspection: Inspection): Review {
  const { args, route, plan, source, target, sourceFacts, consumers, settings } = planned;
  const { size, data, cannotMove } = inspection.data;
  const targetArguments = movesWholeEnsemble(route) ? formatDiscoveredArguments(args.target, target) : [];
  return {
    moves: formatHeadline(
      planned,
      formatServersMarkingLeader(source, sourceFacts.leader?.name),
      formatServersMarkingLeader(target),
    ),
    from: source.connectString,
    to: target.connectString,
    size,
    data,
    cannotMove,
    pause: formatPauseWithBreakdown(inspection.data),
    clients: formatClients(planned, args, route),
    discovered: [
      ...formatDiscoveredArguments(args.source, source),
      ...targetArguments.map((text) => `target.${text}`),
    ],
    inherited: settings.inherited,
    notInherited: settings.changed,
    warnings: inspection.warnings,
    files: computeFileChecksums(consumers.flatMap(({ files = [] }) => files)),
    steps: describeStepsInFull(plan),
  };
}

function buildBrief(planned: PlannedMigration, inspection: Inspection): ReviewBrief {
  const { args, route, source, target } = planned;
  return {
    move: formatHeadline(planned, formatServerRange(source), formatServerRange(target)),
    pause: getBriefPause(inspection.data),
    preparation: inspection.data.preparation,
    rollbackTime: { seconds: inspection.rollbackSeconds, strategy: route.strategy },
    dataWarnings: inspection.dataWarnings,
    notes: inspection.notes,
    rehearsal: describeRehearsal(planned),
    byHand: listManualTasks(planned),
    consumerHosts: planned.clients.consumerHosts,
    otherClients: formatOtherClients(planned, args, route),
  };
}

/** The review gives the length of the write pause, and what that time consists of. */
function formatPauseWithBreakdown({ pause: length, pauseParts: breakdown }: DataReview): string {
  return breakdown === undefined ? length : `${length}: ${breakdown}`;
}

/** The brief prefers the estimate itself to the review's wording of it. */
function getBriefPause({ expectedPause: estimate, pause: text }: DataReview): ExpectedPause {
  return estimate ?? { text };
}

/** Formats as `3.4.14 zk-old1 … zk-old3 → 3.9.3 zk-new1 … zk-new3`. */
function formatHeadline(
  { args, route, sourceFacts }: PlannedMigration,
  oldServers: string,
  newServers: string,
): string {
  const sourceNote = movesWholeEnsemble(route) ? "" : "; source keeps serving";
  return `${sourceFacts.version ?? "?"} ${oldServers} → ${args.target.version} ${newServers}${sourceNote}`;
}

/** Before a migration, one follower of the source is restarted to test the commands that a rollback needs. */
function describeRehearsal(planned: PlannedMigration): string | undefined {
  const { runtime, plan, source, sourceFacts, clients } = planned;
  if (!restartFollower.isIn(plan)) return undefined;
  const { follower } = chooseFollower(source, sourceFacts, { runtime, clients: clients.listed });
  if (follower !== undefined) return describeFollowerRestart(follower, planned);
  // The run chooses again, and a server may be back by then, for example because a deferred step has started it.
  const down = sourceFacts.servers.filter(({ seen }) => !hasLeader({ answer: seen?.answer }));
  if (down.length === 0) return undefined;
  const names = formatHostList(down.map(({ server }) => server.name));
  return `restarts the follower with the fewest clients only if the quorum can spare one by then; not serving now: ${names}`;
}

function describeFollowerRestart(follower: string, { clients }: MigrationFacts): string {
  const connected = clients.listed.filter(({ server }) => server === follower);
  const names = [...countConnectionsByClient(connected).keys()].sort();
  const impact = names.length > 0 ? `these clients reconnect: ${formatHostList(names)}` : "it has none";
  return `tests the rollback by restarting the follower with the fewest clients, now ${follower}; ${impact}`;
}

function formatDiscoveredArguments(args: EitherEnsemble, ensemble: Ensemble): string[] {
  if (isManaged(args)) return [];
  return (args.discovered ?? []).map((key) => {
    if (key !== "start" && key !== "stop") return `${key} ${ensemble[key]}`;
    // Each host may have its own commands.
    const commands = new Set(ensemble.servers.map(({ name }) => ensemble.getCommands(name)[key]));
    return `${key} ${[...commands].join(" or ")}`;
  });
}

/** Formats three or more servers as `zk-old1 … zk-old3`. */
function formatServerRange({ servers }: Ensemble): string {
  const names = servers.map(({ name }) => name);
  return names.length > 2 ? `${names[0]} … ${names.at(-1)}` : names.join(" ");
}

/** Formats the servers as `zk-old1 zk-old2 (leader) zk-old3`. */
function formatServersMarkingLeader({ servers }: Ensemble, leader?: string): string {
  return servers.map(({ name }) => (name === leader ? `${name} (leader)` : name)).join(" ");
}
