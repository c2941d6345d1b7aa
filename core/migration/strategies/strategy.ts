/**
 * What a migration needs from a strategy. The strategy decides how the data gets from one ensemble to the other. Each
 * strategy is a file in this folder, and `kinds.ts` lists them. No other file needs to know them.
 */
import type { z } from "zod";
import type { ComplainOptions, FenceStages, ObservedConsumer } from "../../consumers/driver";
import type { Complaint } from "../../engine/errors";
import type { Move } from "../../engine/operation";
import type { Plan } from "../../engine/step";
import type { GoOver } from "../../zookeeper/live/redirect";
import type { EnsembleFacts } from "../../zookeeper/observe";
import type { Side } from "../../zookeeper/side";
import type { Ways } from "../preflight/ways";
import type { Context } from "../context";
import type { MigrationDesired, StrategyArgument } from "../desired";

/** A strategy as the user asks for it. @typeParam Argument the value of `strategy`, as `schema` reads it */
export interface StrategyKind<Argument extends StrategyArgument = StrategyArgument> {
  readonly name: string;
  readonly schema: z.ZodType<Argument>;
  /** For the reference and for messages: `snapshot (everything)`. */
  readonly description: string;
  /** Whether a new ensemble must not start before it has the data. @default false */
  readonly startsWithData?: boolean;
  create(argument: Argument, fence: MigrationDesired["fence"]): Strategy;
}

export interface Strategy {
  /** Its name in the reports: `tree /pegasus/onebox`. */
  readonly says: string;
  /** Which part of the ensemble it copies to the other side. */
  readonly carries: ComplainOptions["carries"];
  /**
   * Whether it moves the whole ensemble. Then the side that is joined gets the data before it starts, and a way back
   * stops the side that is left. Otherwise both sides serve others all the time.
   */
  readonly movesAll: boolean;
  /** Whether clients that are not consumers go over by themselves, if they know both ensembles. @default false */
  readonly keepsSessions?: boolean;
  /** Its secrets, by the names that steps use for them. @default none */
  readonly secrets?: Readonly<Record<string, string | undefined>>;
  /** Only for a strategy that leaves the move to one of the others. */
  readonly choose?: Choose;
  /** What to ask for instead, if it does not fit the other arguments. Pure. */
  expectedInstead?(desired: MigrationDesired): string | undefined;
  /** The reasons against going forward from the source as it was found. Pure. */
  complain(desired: MigrationDesired, facts: ForwardFacts): Complaint[];
  /** Plans the move to the target. Pure. */
  plan(move: DataMove, facts: ForwardFacts): Plan;
  /** Plans a move between two healthy ensembles, from the arguments alone. Pure. */
  sketch(move: DataMove): Plan;
  /** Looks at what is left of both sides. */
  observeBack(context: Context, ensembles: Ensembles): Promise<WayBack>;
  /**
   * Reads from the source what the data contains. This is the only slow part of a preview.
   * @throws Refusal if the target could not load it
   */
  review(context: Pick<Context, "world" | "desired">, facts: ForwardFacts): Promise<DataReview>;
}

export interface Choose {
  /**
   * The strategy for a move forward from the source as it was found.
   * @param reviewed what it has chosen in the preview
   */
  forward(
    context: Pick<Context, "world" | "desired">,
    facts: ForwardFacts,
    reviewed?: string,
  ): Promise<{ readonly strategy: StrategyArgument; readonly instead?: string }>;
  /** The strategy that has made this plan. */
  asIn(plan: Plan): StrategyArgument;
  /** What a preview says if {@link afterFailure} may replace this plan. */
  warnOf(plan: Plan): string[];
  /** The strategy to try after this rollback has failed, if any, and what the user is told. A move forward stops. */
  afterFailure(
    plan: Plan,
    error: unknown,
  ): { readonly strategy: StrategyArgument; readonly says: string } | undefined;
}

export interface DataMove {
  readonly operation: Move;
  readonly origin: Side;
  readonly destination: Side;
  /** What stops the consumers' writes before the data moves. */
  readonly consumerFence: FenceStages;
  /** Consumers that go over by themselves to a destination that has followed live. */
  readonly consumersGoOver: readonly GoOver[];
  /** Znodes of the consumers that are never copied. */
  readonly excluded: readonly string[];
  /** See {@link ForwardFacts.clients}. Missing for a plan that is only shown. */
  readonly clients?: ForwardFacts["clients"];
  readonly desired: MigrationDesired;
}

/** Everything that a move forward is planned from. The review prints it. */
export interface ForwardFacts {
  readonly source: Side;
  readonly target: Side;
  readonly ensemble: EnsembleFacts;
  /** Where the two ensembles are not what the arguments claim: their members, their processes, an unused target. */
  readonly ensembleProblems: readonly Complaint[];
  readonly consumers: readonly ObservedConsumer[];
  /** Addresses of the consumers, with the names of their hosts, and addresses of their writers. */
  readonly clients: ReadonlyMap<string, string | undefined>;
  /** All other clients that are connected, with their number of connections. */
  readonly foreign: ReadonlyMap<string, number>;
  readonly ways: Ways;
  /** Consumers that a way back left fenced. They cannot be healthy, and need not be. */
  readonly fenced: ReadonlySet<string>;
  /** Complaints about the user's own commands. */
  readonly commands: readonly Complaint[];
}

/** Both sides as they were found before a way back. */
export interface Ensembles {
  readonly source: EnsembleFacts;
  readonly target: EnsembleFacts;
}

export interface WayBack {
  readonly complaints: readonly Complaint[];
  /** The side that is joined, with the version and the limits that its servers have. */
  readonly source: Side;
  plan(move: DataMove): Plan;
}

/** What a reviewer reads about the data. */
export interface DataReview {
  /** In short: `under 5 000 znodes, under 200 kB`. */
  readonly size: string;
  readonly data: string;
  readonly cannotMove: readonly string[];
  readonly pause: string;
}
