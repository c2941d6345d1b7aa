/**
 * What a reviewer reads first, in the terminal and on the plan's page, in the order in which a reviewer asks: what
 * moves, who is affected, how long writes pause, what is changed, and how to roll back. Pure.
 */
import { namesOf } from "../../arguments/hosts";
import { userCommand } from "../../consumers/steps/command";
import { editsIn, type ConsumerState } from "../../consumers/driver";
import type { Run } from "../../engine/journal";
import type { PlanRow } from "../../engine/plan-text";
import { rowsOfPlan } from "../../engine/plan-text";
import type { ActiveSide } from "../../engine/operation";
import type { Plan, Stage, Step } from "../../engine/step";
import { stepsOf } from "../../engine/step";
import { WRITES_PAUSE, type Row, type Report } from "../../report/model";
import type { PlanReview } from "../../report/page/plan-page";
import type { EnsembleArgs } from "../../zookeeper/config/args";
import { keepSessions, warnOfDeadSessions } from "../../zookeeper/steps/cutover/kept-sessions";
import { warnOfVersion } from "../../zookeeper/config/vulnerabilities";
import { describeConsumer, moveOf } from "../state/consumers";
import { repointStages } from "../plan/consumer-stages";
import type { MigrationArgs } from "../state/args";
import type { Brief, Review } from "./review";
import { mayFallBack } from "../state/route";
import type { Route } from "../../engine/route";
import { formatLeftToUp } from "../session/preview-checks";
import type { Problem } from "../../engine/errors";

export interface Reviewed {
  readonly args: MigrationArgs;
  readonly route: Route;
  readonly plan: Plan;
  readonly consumers: readonly ConsumerState[];
  /** What was observed on the hosts. Present only for a move to the target. */
  readonly review?: Review;
  readonly brief?: Brief;
  readonly leftToUp?: readonly string[];
}

/**
 * A titled group of steps. Together, the chapters list every step in order, from the installation to the last
 * consumer's release.
 */
export interface Chapter {
  readonly title: string;
  readonly rows: readonly PlanRow[];
}

const MAY_FALL_BACK =
  "if live replication fails, the rollback falls back to a snapshot: a longer pause, and all sessions end";

export function summaryOf(reviewed: Reviewed, chapters: readonly Chapter[]): Row[] {
  const { args, route, plan, consumers, review, brief } = reviewed;
  const { active } = args;
  const repointings = consumers.map((state) => ({ state, stages: repointStages(args, state, route) }));
  const warnings = [
    ...(review?.warnings ?? []),
    ...(mayFallBack(args, route) ? [MAY_FALL_BACK] : []),
    ...(keepSessions.paramsIn(plan)?.lingers ? [warnOfDeadSessions("the cutover")] : []),
  ];
  const facts: Row[] = [
    review ? ["Move", review.moves] : ["Plan", plan.title],
    ["Data", review?.size ?? ""],
    ["Discovered", review?.discovered.join("; ") ?? ""],
    ["Inherited", review?.inherited.join(" ") ?? ""],
    ["Clients", brief ? clientsOf(brief) : ""],
    ["Preparation", brief?.preparation ?? ""],
    [WRITES_PAUSE, formatPause(chapters, brief)],
    ...consumers.flatMap((state): Row[] =>
      describeConsumer(moveOf(args, state, route)).impact.map((line) => [state.consumer.name, line]),
    ),
    [
      "Edits",
      join(repointings.map(({ stages }) => formatRows([{ phase: "repoint", steps: editsIn(stages) }]))),
    ],
    ["Restarts", join(repointings.map(({ stages }) => restartsIn(stages)))],
    ["Checks", join([...new Set(repointings.flatMap(({ state, stages }) => checksOf(args, state, stages)))])],
    ...formatLeftToUp(reviewed.leftToUp),
    ...warnings.map((warning): Row => ["Warning", warning]),
    rollbackRow(active),
  ];
  return facts.filter(([, value]) => value !== "");
}

/**
 * Returns the numbers of the steps that begin and end the write pause. A consumer's pause ends at its release step, or
 * else at its last step before the clean-up.
 */
export function pauseIn(chapters: readonly Chapter[]): PlanReview["pause"] {
  const rows = chapters.flatMap((chapter) => chapter.rows);
  const from = rows.findIndex(({ phase }) => phase === "fence");
  const last = chapters.flatMap(({ rows: own }) => {
    const release = own.findLast(({ phase }) => phase === "release");
    return release ?? own.findLast(({ phase }) => phase !== "clean up") ?? [];
  });
  const to = Math.max(...last.map((row) => rows.indexOf(row)));
  return from === -1 ? undefined : { from: from + 1, to: to + 1 };
}

/** Formats the pause as `about 14 s, from step 9 to step 22`. */
function formatPause(chapters: readonly Chapter[], brief: Brief | undefined): string {
  const pause = pauseIn(chapters);
  const steps = pause ? [`from step ${pause.from} to step ${pause.to}`] : [];
  return [...(brief ? [brief.pause] : []), ...steps].join(", ");
}

function clientsOf({ consumerHosts: known, otherClients: others }: Brief): string {
  const shown = others.slice(0, 2).concat(others.length > 2 ? [`${others.length - 2} more on the page`] : []);
  const consumers = known.length > 0 ? [`${known.join(", ")}: consumers`] : [];
  return [...consumers, ...(shown.length > 0 ? shown : ["no others"])].join("; ");
}

/**
 * Formats the steps that switch the consumers to the other ensemble, such as `ck1, ck2 restart (/usr/local/sbin/ck
 * restart)`.
 */
function restartsIn(stages: readonly Stage[]): string {
  return formatRows(
    stages.map(({ phase, steps }) => ({ phase, steps: steps.filter(({ role }) => role === "restart") })),
  );
}

function checksOf({ verify }: MigrationArgs, state: ConsumerState, stages: readonly Stage[]): string[] {
  const own = (verify[state.consumer.name] ?? []).map(({ run }) => run);
  const builtIn = stepsOf({ stages }).flatMap(({ kind, verifies, description, brief = description }) =>
    verifies !== undefined && kind !== userCommand.kind ? [brief] : [],
  );
  return [...builtIn, ...own];
}

function formatRows(stages: readonly Stage[]): string {
  const steps = stepsOf({ stages }).map((step): Step => ({
    ...step,
    description: step.brief ?? step.description,
  }));
  return join(
    rowsOfPlan({ stages: [{ phase: "repoint", steps }] }).map(
      ({ hosts, description }) => `${hosts} ${description}`,
    ),
  );
}

function join(parts: readonly string[]): string {
  return parts.filter((part) => part !== "").join("; ");
}

/**
 * Returns the rows of the preview in the terminal.
 * @param page the plan page's absolute path
 */
export function previewFacts(summary: readonly Row[], page: string | undefined): Row[] {
  return [
    ["PREVIEW", "checks passed; no changes were made"],
    ...summary,
    ...(page === undefined ? [] : [["Page", page] as const]),
    ["Next", "pulumi up (with --plan=FILE, if you have saved the plan)"],
  ];
}

/**
 * Returns the rows of a preview that has nothing to do.
 * @param takesOver describes the resource that owned the migration before
 */
export function settledFacts(
  { active, finalized }: MigrationArgs,
  found: readonly Row[],
  takesOver?: string,
): Row[] {
  return [
    ["PREVIEW", `nothing to do: the ${active} is active`],
    ...found,
    ...(takesOver === undefined ? [] : [["Takes over", takesOver] as const]),
    ...(finalized ? [] : [rollbackRow(active)]),
  ];
}

/**
 * Returns the last lines of `up`. If a consumer is still fenced, its resource runs next, so only the report's path is
 * shown.
 * @param moveRuns the runs that the report covers
 */
export function outcomeFacts(
  args: MigrationArgs,
  switchover: readonly Run[],
  { report, page, destroys }: { readonly report: Report; readonly page: string; readonly destroys?: boolean },
): Row[] {
  const { active, finalized, consumers } = args;
  const repointed = switchover.filter(({ plan }) => plan.operation.kind === "repoint").length;
  if (repointed < consumers.length) return [["Report", page]];
  const pause = report.writePause ? `; writes were paused for ${report.writePause.seconds.toFixed(1)} s` : "";
  return [
    ["DONE", `the ${active} is active${pause}`],
    ...(finalized || destroys ? [] : [rollbackRow(active)]),
    ["Report", page],
    ...(active === "target" && !finalized ? [["Next", NEXT] as const] : []),
  ];
}

const NEXT = "to give up the rollback: pulumi config set finalized true && pulumi up";

/** Once the source is active, the row shows how to migrate again instead. */
function rollbackRow(active: ActiveSide): Row {
  return [active === "target" ? "Rollback" : "Move again", rollbackFrom(active)];
}

function rollbackFrom(active: ActiveSide): string {
  const other = active === "target" ? "source" : "target";
  return `pulumi config set active ${other} && pulumi up`;
}

/** The review of an installation, or of a change to a running ensemble. */
export function installFacts(
  args: EnsembleArgs,
  { stages }: Pick<Plan, "stages">,
  { diffs, leftToUp, lostData = [] }: Pick<EnsembleReview, "diffs" | "leftToUp" | "lostData">,
): Row[] {
  return [
    [
      stages.length === 0 ? "Keep" : "Install",
      `ZooKeeper ${args.version} on ${namesOf(args.hosts).join(", ")}`,
    ],
    ...lostData.map((finding) => ["Data", finding] as const),
    ...changesIn(diffs).map(([where, lines]) => ["Edit", `${where}\n${lines.join("\n")}`] as const),
    ...formatLeftToUp(leftToUp),
    ...warningsOf(args).map((warning) => ["Warning", warning] as const),
  ];
}

/** Lists the changes to existing files, merging identical changes on several hosts. */
function changesIn(diffs: Readonly<Record<string, readonly string[]>>): [string, readonly string[]][] {
  const changes = new Map<string, { hosts: string[]; path: string; lines: readonly string[] }>();
  for (const [where, all] of Object.entries(diffs)) {
    const [host = "", path = ""] = where.split(/:(.*)/s);
    const lines = all.filter((line) => /^[-+](?![-+]{2} )/.test(line));
    if (!lines.some((line) => line.startsWith("-"))) continue;
    const same = changes.get(`${path}\n${lines.join("\n")}`);
    if (same) same.hosts.push(host);
    else changes.set(`${path}\n${lines.join("\n")}`, { hosts: [host], path, lines });
  }
  return [...changes.values()].map(({ hosts, path, lines }) => [`${hosts.join(", ")} ${path}`, lines]);
}

export function warningsOf({ version, service, acceptEmptyMajority }: EnsembleArgs): string[] {
  return [
    warnOfVersion(version) ?? [],
    service === "systemd" ? [] : NO_REBOOT,
    acceptEmptyMajority ? EMPTY_MAJORITY_ACCEPTED : [],
  ].flat();
}

const EMPTY_MAJORITY_ACCEPTED =
  "acceptEmptyMajority is set: servers are started even if acknowledged writes are lost. Remove it after the repair";

const NO_REBOOT = "without systemd, nothing starts the new servers after a reboot";

export interface EnsembleReview {
  /** Absent when the change is refused. */
  readonly plan?: Plan;
  readonly problems: readonly Problem[];
  /** The checks of the plan that the preview cannot run. */
  readonly leftToUp?: readonly string[];
  /** Unified diffs of the files that will be written, by host and path; secrets masked. */
  readonly diffs: Readonly<Record<string, readonly string[]>>;
  /** The members that have lost their data, one line each. */
  readonly lostData?: readonly string[];
}
