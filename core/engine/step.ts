/**
 * The types of a plan: what is done, where, and in which order.
 *
 * A plan has stages, which run one after the other. The steps of one stage run at the same time. A step names what it is
 * about in plain JSON. So a plan can be written to the journal before its first step, and resumed from there by another
 * process (`stored-plan.ts`).
 */

import type { Operation } from "./operation";
import type { Route } from "./route";

export type Json =
  null | boolean | number | string | readonly Json[] | { readonly [key: string]: Json | undefined };
export type JsonObject = { readonly [key: string]: Json | undefined };

/** The part of the work that a stage belongs to. The report's timeline has a row for each. */
export type Phase = (typeof PHASE_NAMES)[number];

export const PHASE_NAMES = [
  "install",
  "prepare",
  "replicate",
  "fence",
  "copy",
  "compact",
  "cutover",
  "start",
  "repoint",
  "release",
  "clean up",
] as const;

/** Whether a phase comes after all the work and its verification: the writers resume in it, or have resumed. */
export function isClosing(phase: Phase): boolean {
  return PHASE_NAMES.indexOf(phase) >= PHASE_NAMES.indexOf("release");
}

/** What a kind of step is for. Summaries and reports select steps by it. */
export type Role = (typeof ROLE_NAMES)[number];

export const ROLE_NAMES = [
  "check",
  "prepare",
  "fence",
  "copy",
  "edit",
  "restart",
  "verify",
  "resume",
  "cleanup",
] as const;

export interface Step {
  /** Unique in its plan, and the same each time the plan is made: `stop zk-old1`. */
  readonly id: string;
  /** Short name of the host that is changed; `ops` for the machine that runs Pulumi. */
  readonly host: string;
  /** Which {@link Handler} carries it out. */
  readonly kind: string;
  /** That of its kind. */
  readonly role?: Role;
  /** Names of what it is about, and facts that were found when planning. Never a command, a folder or a secret. */
  readonly params: JsonObject;
  /** For the reviewer, without the host: `stop (follower)`. */
  readonly description: string;
  /** Its few words in the preview's summary, if it edits a file, restarts a server or proves something. @default description */
  readonly brief?: string;
  /** What it proves when it is done, for the report: `the business's own check`. Absent when it proves nothing. */
  readonly verifies?: string;
  /** What is done to undo it. Absent when there is nothing to undo. */
  readonly undo?: string;
  /** Its effect must last until the plan ends. A run that is resumed checks it again. */
  readonly lasting?: true;
  /**
   * Like {@link lasting}, but only until the step with that id begins. For example, a server stays stopped until it is
   * filled and started again.
   */
  readonly holdsUntil?: string;
  /**
   * It starts something that may stop again, for example when the host restarts. A resumed run then continues from this
   * step.
   */
  readonly startsAgain?: true;
  /** Once this step has begun, the run can no longer be undone step by step. The rollback is a new plan. */
  readonly pointOfNoReturn?: true;
  /**
   * Its undo comes before all others, and before the run starts over. If that undo fails, nothing else is touched,
   * unless the user has accepted a loss of data.
   */
  readonly guardsUndo?: true;
}

/** What follows from a step's kind, its params and the arguments. A journal does not have it. */
export type Texts = Pick<Step, "role" | "description" | "undo" | "brief" | "verifies">;

export interface Stage {
  readonly phase: Phase;
  readonly steps: readonly Step[];
  /** Lets the stage succeed without some of its hosts. By default, every step must succeed. */
  readonly quorum?: StageQuorum;
}

/**
 * A stage succeeds if at least `needs` of `hosts` have completed all their steps in it. The steps of unreachable hosts
 * are then journaled as deferred, for a later run to complete. Any other failure still fails the stage.
 */
export interface StageQuorum {
  /** The hosts that count. Steps on other hosts, such as observers, may be deferred too. */
  readonly hosts: readonly string[];
  readonly needs: number;
}

/** The quorum of a stage that the rest of the run does not depend on: any of its steps may be deferred. */
export const BEST_EFFORT: StageQuorum = { hosts: [], needs: 0 };

export interface Plan {
  /** One line: `move 3.4.14 zk-old1..3 to 3.7.1 zk-new1..3`. */
  readonly title: string;
  readonly operation: Operation;
  /** Only a move has one. */
  readonly route?: Route;
  /** Fingerprint of the user's arguments. A run is resumed only with the same arguments. */
  readonly choices?: string;
  /** The folders, ports and files that it works on, by the argument that names each. They are only compared. */
  readonly places?: Readonly<Record<string, string>>;
  /** What was found on the hosts when the plan was made, in words, for the report. */
  readonly found?: Readonly<Record<string, string>>;
  readonly stages: readonly Stage[];
}

/**
 * What was found on the host.
 * @typeParam Result what the step returns
 */
export interface Observation<Result = JsonObject> {
  /** Whether the step is done. */
  readonly done: boolean;
  /** What was found, for messages: `pid 4711 listens on 2181`. */
  readonly found: string;
  /** The file that it is about, as `host:path`, if the step has found that file on the host. */
  readonly where?: string;
  /** What `apply` would have returned, read from the host. For a step that was already done. */
  readonly result?: Result;
}

/** What a handler gets: its step, the results of earlier steps, and a way to tell the user something. */
export interface HandlerContext<Runtime> {
  readonly step: Step;
  readonly runtime: Runtime;
  /** Name of the run. It is part of the names of temporary files, and of files that are put aside. */
  readonly run: string;
  /** Whether this process has just applied the step. True in the look after `apply`. */
  readonly applied: boolean;
  /** Limits how long a check waits for its condition. @default the step's own timeout */
  readonly maxWaitMs?: number;
  /** The result of an earlier step of this run. Throws when it has none. */
  result(stepId: string): JsonObject;
  /** Whether that step has a result. */
  has(stepId: string): boolean;
  /** Shows a line of progress to the user. It is not stored. */
  say(line: string): void;
}

/** Carries out one kind of step. */
export interface Handler<Runtime> {
  /** Looks at the host, never at the journal. */
  observe(context: HandlerContext<Runtime>): Promise<Observation>;
  /** Does the step. What it returns is written to the journal, for later steps and for the report. */
  apply(context: HandlerContext<Runtime>): Promise<JsonObject | void>;
  /** Undoes the step. It must also work when the step was half done, or somebody else did it. */
  undo?(context: HandlerContext<Runtime>): Promise<void>;
  /**
   * Whether the step may stay as it is when `undo` has failed, for example because the host is gone for good. Asked
   * after all other steps were undone, so that the handler can check whether the service works without this host.
   * @default never
   */
  canSkipUndo?(context: HandlerContext<Runtime>, failure: Error): Promise<boolean>;
  /**
   * Whether a run may be resumed although this lasting step cannot be observed again, because its host is unreachable.
   * @default never
   */
  canResumeWithoutHost?(context: HandlerContext<Runtime>): Promise<boolean>;
}

export type Handlers<Runtime> = Readonly<Record<string, Handler<Runtime>>>;

/** Makes a stage of each list that has steps. The steps of one list run at the same time. */
export function stagesOf(phase: Phase, ...lists: readonly (readonly Step[])[]): Stage[] {
  return lists.filter((steps) => steps.length > 0).map((steps) => ({ phase, steps }));
}

export function stepsOf<One = Step>(plan: {
  readonly stages: readonly { readonly steps: readonly One[] }[];
}): One[] {
  return plan.stages.flatMap((stage) => stage.steps);
}
