/**
 * What a migration asks of a program that uses ZooKeeper (a consumer).
 *
 * Each kind of consumer has a folder that exports one {@link ConsumerDriver}, and a line in `drivers.ts`. `generic/` is
 * the smallest. The migration itself pauses and resumes the `writers`, and runs the user's `verify` commands. From the
 * driver's files it makes diffs and checksums, and from its edit steps it finds drift.
 */
import type { z } from "zod";
import type { Problem } from "../engine/errors";
import type { Run } from "../engine/journal";
import type { ActiveSide } from "../engine/operation";
import type { Route } from "../engine/route";
import { stepsOf, type JsonObject, type Stage, type Step } from "../engine/step";
import type { Host } from "../host/contract";
import type { RuntimeContext } from "../zookeeper/steps/definition/runtime";
import type { DefinedHandler } from "../zookeeper/steps/definition/define-step";
import type { ConfigFile, FoundFile } from "./config-files";
import type { Writers } from "./writers";
import type { Program } from "../host/programs";
import type { FromTo } from "../zookeeper/server/ensemble";

/** The arguments that every consumer has. */
export interface ConsumerArgs {
  readonly kind: string;
  readonly name: string;
  readonly writers?: Writers;
  /** See `secure.ts`. */
  readonly secure?: boolean;
}

/** @typeParam Facts what `observe` finds. They are never stored. */
export interface ConsumerDriver<Args extends ConsumerArgs, Facts extends object> {
  /** Its hosts, commands, secrets and accepted losses are marked in it: see `About` in `arguments/place.ts`. */
  readonly schema: ConsumerSchema<Args>;
  /** Every kind of step that its plans may have. */
  readonly steps: readonly { readonly kind: string; readonly handler: DefinedHandler }[];
  /** The files on one host that name the ensemble. Steps ask again, so that no path comes from a journal. */
  configFiles(context: HostContext<Args, Facts>): Promise<readonly ConfigFile[]>;
  /** Of the processes on one of its hosts that are connected to the ensemble: its own. The others are foreign clients. */
  selectOwn(programs: readonly Program[], consumer: Args): readonly Program[];
  /** Changes nothing. What is wrong with a host is a fact, not an error. */
  observe(context: ConsumerContext<Args>): Promise<Facts & Recovering>;
  /** @param healthMatters true before a move of a consumer that works, false to rescue one */
  check(move: ConsumerMove<Args, Facts> & { readonly facts: Facts }, healthMatters: boolean): Problem[];
  /** Before a move forward: tries the edits and the consumer's own work. Leaves nothing behind. */
  planPreflight(move: ConsumerMove<Args, Facts>): Stage[];
  /** Stops its writes, in the phase `fence`. Stages of the phase `prepare` are last checks before that. */
  planFence(move: ConsumerMove<Args, Facts>): Stage[];
  /**
   * Edits the files, restarts the servers and verifies that they work. The writers resume at the end, or earlier after
   * stages of the phase `release`.
   */
  planRepoint(move: ConsumerMove<Args, Facts>): Stage[];

  /**
   * For `init`: the arguments of a consumer with that process. Changes nothing.
   * @returns undefined if the process is not of this kind
   * @default no process is recognised
   */
  recognize?(program: Program, host: Host): Promise<Recognized | undefined>;
  /** For the reviewer. @default nothing */
  describe?(move: ConsumerMove<Args, Facts>): ConsumerDescription;
  /** Whether it goes on in its session through a forwarded port, until it is restarted. @default false */
  keepsSession?(consumer: Args): boolean;
  /** Znodes that are never copied. @default none */
  excludedPaths?(state: ConsumerState<Args, Facts>): readonly string[];
  /**
   * Whether one of its servers may have written to `to`, although it was not repointed there. This happens if its
   * host has started it while it was fenced.
   * @default false
   */
  mayHaveWritten?(context: ConsumerContext<Args>): Promise<boolean>;
  /** Whether an interrupted repointing must be planned again from the beginning. @default false */
  mustReplan?(interrupted: Run): boolean;
  /** The part of a repointing that corrects drift. The writers are not paused for it. @default all of it */
  selectRepair?(stages: readonly Stage[], driftedHosts: readonly string[]): Stage[];
}

export type ConsumerSchema<Args> = z.ZodType<Args> & {
  readonly shape: { readonly kind: { readonly value: string } };
};

export interface Recognized {
  /** The argument that has its hosts. */
  readonly hostsKey: string;
  /** Processes are grouped into one consumer if these arguments are equal, unless `cluster` tells them apart. */
  readonly args: JsonObject;
  readonly cluster?: ClusterIdentity;
  /** Arguments that only its owners know, each with the question for it. */
  readonly questions?: Readonly<Record<string, string>>;
}

/** What distinguishes two clusters that share an ensemble and are run with the same commands. */
export interface ClusterIdentity {
  /** Equal on all servers of a cluster, such as its chroot. Absent if it is unknown. */
  readonly id?: string;
  /** Names of what this server shares with others of its cluster, such as tables. Sharing is transitive. */
  readonly links?: readonly string[];
}

interface Recovering {
  /** False if waiting cannot make it healthy, as after a refused password. @default true */
  readonly mayRecover?: boolean;
}

/** A consumer, and what is known of it. An offline plan has only the arguments. */
export interface ConsumerState<Args = ConsumerArgs, Facts = object> {
  readonly consumer: Args;
  readonly past?: Past;
  readonly facts?: Facts & Recovering;
  readonly files?: readonly FoundFile[];
  /** For the offline plan of the rollback: the facts from before the move forward. */
  readonly earlierFacts?: Facts;
}

/** A consumer between the ensemble that it leaves and the one that it joins. */
export interface Between<Args> extends FromTo {
  readonly consumer: Args;
}

export interface ConsumerMove<Args = ConsumerArgs, Facts = object>
  extends ConsumerState<Args, Facts>, Between<Args> {
  readonly route: Route;
}

export interface ConsumerContext<Args> extends Between<Args> {
  readonly runtime: RuntimeContext;
  readonly past: Past;
  /** What is being planned. Writers wait for the plan of a repointing, so it should ask only what it needs. */
  readonly operation: "move" | "repoint";
}

export interface HostContext<Args, Facts = never> extends Between<Args> {
  readonly runtime: RuntimeContext;
  readonly host: Host;
  /** Given when planning, so that nothing is asked twice. A step has none. */
  readonly facts?: Facts;
}

export interface ConsumerDescription {
  /** What was found on its hosts. */
  readonly found?: readonly string[];
  /** What its own clients will notice. */
  readonly impact?: readonly string[];
}

/** What the journal says about one consumer. */
export interface Past {
  readonly worked: Worked;
  /** Id of the last finished move, if the consumer was not repointed after it. That move left it fenced. */
  readonly fencedBy?: string;
  /** The result of the step with that id when it was last done, in any run. */
  readonly lastDone: (step: string) => LastDone | undefined;
}

/** The side that a consumer's servers have worked with. What they keep on the other side is older. */
export interface Worked {
  readonly on: ActiveSide;
  /** They may have worked with this side since then, in a repointing that did not finish. */
  readonly perhapsOn?: ActiveSide;
}

export interface LastDone {
  readonly result: JsonObject;
  /** False after its run was undone or started over: the result may be out of date. */
  readonly stands: boolean;
}

export function isRollback({ to }: Pick<FromTo, "to">): boolean {
  return to.side === "source";
}

/** Whether a server may join `to` as soon as that serves. It keeps the addresses that it started with. */
export function mayJoin({ past, facts, to }: ConsumerMove<unknown>): boolean {
  return facts !== undefined && (past?.worked.on === to.side || past?.worked.perhapsOn === to.side);
}

/** The last edit on each host. */
export function editsIn(stages: readonly Stage[]): Step[] {
  const edits = stepsOf({ stages }).filter(({ role }) => role === "edit");
  return [...new Map(edits.map((step) => [step.host, step])).values()];
}
