/**
 * The interface between a migration and the programs that use ZooKeeper (its consumers).
 *
 * Each kind of consumer has its own folder, which exports one {@link ConsumerKind}. `drivers.ts`
 * lists them. No other file needs to know them.
 *
 * One look at a consumer answers all questions of planning: what speaks against moving it, how to fence, edit and
 * release it, and what to show the reviewer.
 */
import { createHash } from "node:crypto";
import type { Problem } from "../engine/errors";
import type { Run } from "../engine/journal";
import type { ActiveSide } from "../engine/operation";
import type { Handlers, JsonObject, Stage, Step } from "../engine/step";
import type { Hosts, UserCommand, World } from "../transports/contract";
import type { Redirection } from "../zookeeper/live/redirect";
import type { Side } from "../zookeeper/side";

/** The arguments that every consumer has. */
interface ConsumerArguments {
  readonly kind: string;
  readonly name: string;
}

/** @typeParam Desired its arguments, as `schema` reads them */
export interface ConsumerKind<Args extends ConsumerArguments> {
  readonly kind: Args["kind"];
  /** The hosts of its servers, which are connected to the ensemble. */
  hostsOf(desired: Args): Hosts;
  /** Other addresses from which its writers connect to the ensemble. */
  writersOf(desired: Args): readonly string[];
  /** The user's own commands, by the argument that has them. */
  commandsOf(desired: Args): Readonly<Record<string, readonly UserCommand[]>>;
  /** Its secrets, by the names that steps use for them. */
  secretsOf(desired: Args): Readonly<Record<string, string | undefined>>;
  /** Secrets that the stack's configuration has for all consumers of this kind. @default none */
  readonly stackSecrets?: readonly StackSecret[];
  /** The arguments with which the user accepts that something is lost. */
  acceptedBy(desired: Args): readonly string[];
  observe(world: World, desired: Args, way: Way): Promise<ObservedConsumer>;
  /** The same without asking the hosts, for a plan that is only shown. @param past its history, if it is known */
  offline(desired: Args, past?: Past): ObservedConsumer;
  /**
   * Whether one of its servers may have written on the side that `way` joins, although it was not repointed there. This
   * happens if its host has started it while it was fenced.
   */
  worksOn(world: World, desired: Args, way: Omit<Way, "operation">): Promise<boolean>;
  /** Whether an interrupted repointing must be planned again from the beginning. */
  beginsAgain(interrupted: Run): boolean;
  readonly handlers: Handlers<World>;
  /**
   * Names of its steps' arguments that are found on the hosts, and are a port or more than one word. They are taken from
   * a journal unchecked, so no step may run them or use them as a file. @default none
   */
  readonly facts?: readonly string[];
}

/** A secret with a key of its own: `pulumi config set --secret KEY`. */
export interface StackSecret {
  readonly key: string;
  readonly description: string;
  /** Adds it to a consumer's arguments, unless they have their own. Nothing is checked yet. */
  addTo(written: Readonly<Record<string, unknown>>, secret: unknown): Record<string, unknown>;
}

/** A consumer as it was found. */
export interface ObservedConsumer {
  readonly consumer: ConsumerArguments;
  check(options: CheckOptions): Problem[];
  /** Whether its health may recover by itself, for example after a restart. After a refused password it never does. */
  readonly mayRecover: boolean;
  /** What stops its writes before the data moves. */
  fence(direction: FenceDirection): FenceStages;
  /** How it switches to an ensemble that has followed live, without a restart. Undefined if it cannot. */
  redirection(): Redirection | undefined;
  /** Tries the edits and the consumer's own work before it is fenced. Leaves nothing behind. */
  preflight(direction: Direction): Stage[];
  /** Edits the files, starts or restarts the servers, proves that they work, and releases the writers. */
  repoint(direction: RepointDirection): Stage[];
  /** Picks the stages of a repointing that correct changed files while the writers continue. */
  repair(stages: readonly Stage[]): Stage[];
  /** Picks the last edit of each file from the stages of a repointing. */
  edits(stages: readonly Stage[]): Step[];
  /** A unified diff for each file, with secrets masked. */
  diffs(to: Side): Record<string, string[]>;
  /** SHA-256 of each file that will be edited. A reviewed plan is not carried out if a file has changed since. */
  readonly files: Readonly<Record<string, string>>;
  /** What was found, for the reviewer. */
  readonly found: readonly string[];
  /** What its own clients will notice. @param move `isRedirected`: see {@link Redirection} */
  impact(
    move: Pick<FenceDirection, "stopServers" | "toServes"> & { readonly isRedirected: boolean },
  ): string[];
  /** Znodes that are never copied. */
  readonly excluded: readonly string[];
  /** The consumer as it will be after the move, for the plan of the rollback. */
  afterwards(): ObservedConsumer;
}

/** The side that a consumer leaves and the side that it joins. `joins` is the side that `to` names. */
export interface Way {
  readonly from: Side;
  readonly to: ActiveSide;
  readonly joins: Side;
  readonly past: Past;
  /** What is being planned. Writers wait for the plan of a repointing, so it should ask only what it needs. */
  readonly operation: "move" | "repoint";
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

export interface CheckOptions {
  /** Whether the consumer must be healthy. True before a move of a consumer that works, false to rescue one. */
  readonly healthMatters: boolean;
  /** What the strategy copies to the other side: the whole ensemble, only these roots, or nothing. */
  readonly carries: "everything" | "nothing" | readonly string[];
}

/** The ensemble that a consumer leaves, and the one that it joins. */
export interface Direction {
  readonly from: Side;
  readonly to: Side;
  /** Whether the consumer rolls back. Then each file gets the content that the user had there. */
  readonly restore: boolean;
}

export interface FenceDirection extends Direction {
  /** Whether the ensemble that the consumer leaves keeps serving. Then the consumer's servers must be kept from it. */
  readonly stopServers: boolean;
  /**
   * Whether the ensemble that the consumer joins already serves. A server that started at boot may have written there.
   */
  readonly toServes: boolean;
  /** Whether the consumer must be healthy. True before a move from a side that works, false to rescue one. */
  readonly strict: boolean;
}

export interface RepointDirection extends Direction {
  /** Whether the ensemble that the consumer leaves keeps serving. Then a server that starts at boot can write there. */
  readonly leftServes: boolean;
  /** Whether its servers may have switched without a restart, see {@link Redirection}. @default false */
  readonly mayBeRedirected?: boolean;
}

/** The checks before anything is copied, and the stages that stop the writes. */
export interface FenceStages {
  readonly check: readonly Stage[];
  readonly stop: readonly Stage[];
}

/** A command that each of the hosts runs. */
export function onEach(hosts: Hosts, run: string): UserCommand[] {
  return Object.keys(hosts).map((on) => ({ run, on }));
}

/** Checksums of the same file on several hosts, for example `ck1:/etc/metrika.xml` → `sha256 …`. */
export function checksumsOf(
  path: string,
  hosts: readonly { readonly name: string; readonly config?: Buffer }[],
): Record<string, string> {
  const read = hosts.flatMap(({ name, config }) => (config ? [{ name, config }] : []));
  const sum = (config: Buffer) => `sha256 ${createHash("sha256").update(config).digest("hex")}`;
  return Object.fromEntries(read.map(({ name, config }) => [`${name}:${path}`, sum(config)]));
}

/** The last step of that kind on each host, from the stages of a plan. */
export function lastOfKind(stages: readonly Stage[], kind: string): Step[] {
  const steps = stages.flatMap((stage) => stage.steps).filter((step) => step.kind === kind);
  return [...new Map(steps.map((step) => [step.host, step])).values()];
}
