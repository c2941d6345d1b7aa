/** Looks again, after a move: who serves, whether the source has come back, whether a consumer's file has drifted. */
import { formatProblem, ifReachable } from "../engine/errors";
import { formatOperation, type ActiveSide } from "../engine/operation";
import type { Row } from "../report/model";
import type { Ensemble, ServerStatus } from "../zookeeper/ensemble";
import { formatAnswer, isLead } from "../zookeeper/status";
import type { MigrationArgs } from "./args";
import type { Context } from "./context";
import { checkSourceStopped } from "./preflight/source-stopped";
import { readDrift } from "./repoint/consumer-drift";
import { askedRoute, hasStoppedSource } from "./route";
import { historyOf, readMigration, withMigrationRuntime } from "./session/open";
import { formatWrites, WRITES_GO_ON } from "./session/status";
import type { History } from "./history";
import { readJournal } from "./session/session";
import { namesOf } from "../arguments/hosts";
import type { RuntimeContext } from "../zookeeper/runtime";
import { formatForwarded, type ForwardedClient } from "../zookeeper/forwarding/clients";
import { forwardingOf } from "../zookeeper/forwarding/rules";
import { forwardedClients, isForwarding } from "./preflight/forwarding";

/** Those of monitoring plugins, the worst last. */
const LEVELS = ["ok", "unknown", "warning", "critical"] as const;
export type Level = (typeof LEVELS)[number];

export interface Finding {
  readonly level: Exclude<Level, "ok">;
  readonly text: string;
}

/** `npx pulumi-zookeeper status --json` prints this. */
export interface MigrationStatus {
  /** The worst of the findings. */
  readonly level: Level;
  readonly active: ActiveSide;
  readonly finalized: boolean;
  /** By side and name: `leader`, `follower`, `stopped`, `unreachable`, …. The source is left out once it is finalized. */
  readonly servers: Partial<Record<ActiveSide, Readonly<Record<string, string>>>>;
  /** Who comes through the old addresses, or did in the last week. Absent unless the old hosts forward. */
  readonly forwarded?: readonly ForwardedClient[];
  readonly findings: readonly Finding[];
}

type OfServers = Pick<MigrationStatus, "servers" | "forwarded" | "findings">;

/** Changes nothing, and takes no lock. */
export function observeStatus(args: MigrationArgs): Promise<MigrationStatus> {
  return withMigrationRuntime(args, async (runtime) => {
    const history = await (args.finalized ? readFinalized(runtime, args) : readMigration(runtime, args));
    const context = { runtime, args, history };
    const [ofServers, returned, ofConsumers] = await Promise.all([
      observeServers(context),
      checkSourceStopped(context),
      observeConsumers(context),
    ]);
    const findings = [
      ...returned.map((problem): Finding => ({ level: "critical", text: formatProblem(problem) })),
      ...ofConsumers,
      ...ofServers.findings,
    ];
    const level = LEVELS.findLast((one) => findings.some((finding) => finding.level === one)) ?? "ok";
    return {
      level,
      active: history.active,
      finalized: history.finalized,
      ...ofServers,
      findings,
    };
  });
}

/** The old hosts may be gone. The new ones have the journal, too. */
async function readFinalized(runtime: RuntimeContext, args: MigrationArgs): Promise<History> {
  const entries = await readJournal(runtime, namesOf(args.target.hosts));
  return { ...historyOf(entries, args), active: "target", finalized: true };
}

export async function observeServers(context: Context): Promise<OfServers> {
  const { runtime, args, history } = context;
  const sides = history.finalized ? (["target"] as const) : (["source", "target"] as const);
  const isLeftStopped =
    hasStoppedSource(history) && !askedRoute(args, "target").fromKeepsServing && !history.standby;
  const each = await Promise.all(
    sides.map(async (side) => {
      const ensemble = runtime.ensemble(side);
      const all = await ensemble.status();
      const checks =
        side === history.active
          ? checkServing(all, ensemble)
          : side === "source" && isLeftStopped
            ? checkStopped(all)
            : [];
      return { side, modes: Object.fromEntries(all.map((one) => [one.name, modeOf(one)])), checks };
    }),
  );
  return {
    servers: Object.fromEntries(each.map(({ side, modes }) => [side, modes])),
    forwarded: await forwardedClients(context),
    findings: [...each.flatMap(({ checks }) => checks), ...(await checkForwards(context))],
  };
}

async function checkForwards({ runtime, history }: Context): Promise<Finding[]> {
  const { servers } = runtime.ensemble("source");
  const states = await Promise.all(
    isForwarding(history) ? servers.map(({ endpoint }) => ifReachable(forwardingOf(endpoint))) : [],
  );
  return states.flatMap((state, at): Finding[] =>
    state && state !== "kept"
      ? [
          {
            level: "warning",
            text: `${servers[at]?.name}: nothing keeps its client port forwarded. pulumi up repairs it.`,
          },
        ]
      : [],
  );
}

function modeOf({ answer }: ServerStatus): string {
  if (!answer) return "unreachable";
  if (answer.kind === "serving") return answer.mode;
  return { refused: "stopped", notServing: "no quorum" }[answer.kind as string] ?? formatAnswer(answer);
}

function checkServing(all: readonly ServerStatus[], { side, quorum }: Ensemble): Finding[] {
  const serving = all.flatMap(({ answer }) => (answer?.kind === "serving" ? answer : []));
  // Only the servers that we cannot reach may serve then, and they would have to be a quorum.
  const isServed = serving.length > 0 || all.filter(({ answer }) => !answer).length >= quorum;
  const leaders = serving.filter(({ mode }) => isLead(mode)).length;
  if (!isServed || leaders > 1)
    return [{ level: "critical", text: `the ${side} is active, and has ${leaders} leaders` }];
  return all.flatMap((one) => (one.answer?.kind === "serving" ? [] : notAsExpected(one, "it should serve")));
}

function checkStopped(all: readonly ServerStatus[]): Finding[] {
  return all.flatMap((one) =>
    one.answer?.kind === "refused" ? [] : notAsExpected(one, "it should be stopped"),
  );
}

function notAsExpected(one: ServerStatus, expected: string): Finding {
  return { level: one.answer ? "warning" : "unknown", text: `${one.name}: ${modeOf(one)}; ${expected}` };
}

async function observeConsumers({ runtime, args, history }: Context): Promise<Finding[]> {
  const { active: to, pendingMove } = history;
  const writes = formatWrites(history, {
    consumers: args.consumers.map(({ name }) => name),
    active: args.active,
  });
  if (writes !== WRITES_GO_ON)
    return [{ level: "critical", text: writes.replace(/\n.*/s, " Run pulumi up.") }];
  if (pendingMove)
    return [{ level: "warning", text: `a ${formatOperation(pendingMove.plan.operation)} is half done` }];
  const drifts = await Promise.all(
    args.consumers.map((consumer) => readDrift(runtime, { consumer, migration: args, to }, history)),
  );
  return drifts.flatMap(({ changed, unseen }) => [
    ...changed.map((text): Finding => ({ level: "warning", text: `${text}. pulumi up repairs it.` })),
    ...unseen.map((text): Finding => ({ level: "unknown", text })),
  ]);
}

/** `Target  zk1 follower, zk2 leader, zk3 follower`, and a row for each finding. */
export function rowsOfStatus({ servers, forwarded, findings }: OfServers): Row[] {
  const titled = (word: string) => word.replace(/^./, (first) => first.toUpperCase());
  return [
    ...Object.entries(servers).map(([side, modes]): Row => [
      titled(side),
      Object.entries(modes)
        .map((one) => one.join(" "))
        .join(", "),
    ]),
    ...(forwarded?.some(({ isCurrent }) => isCurrent) === false ? [["Forwarded", "nobody"] as const] : []),
    ...(forwarded ?? []).map((one): Row => [one.isCurrent ? "Forwarded" : "Earlier", formatForwarded(one)]),
    ...findings.map(({ level, text }): Row => [titled(level), text]),
  ];
}
