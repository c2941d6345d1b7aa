/**
 * A plan is a sequence of stages. It is stored in the journal, so it also records what a later run needs to know about the
 * hosts and the arguments for which it was made.
 */
import type { ActiveSide, Operation } from "../operation";
import type { Route } from "../route";
import type { SourceTraits } from "../source-traits";
import type { Phase } from "./phase";
import type { Stage } from "./stage";
import type { Step } from "./step";

export interface Plan extends RecordedAddresses, RecordedArguments {
  /** One line: `move 3.4.14 zk-old1..3 to 3.7.1 zk-new1..3`. */
  readonly title: string;
  readonly operation: Operation;
  /** Present only for a move. */
  readonly route?: Route;
  /** The source's observed settings, which every step sees. A move observes them, and later runs inherit them from that move. */
  readonly sourceTraits?: SourceTraits;
  /** What was found on the hosts when the plan was made, for the report. Each entry is a label and a text. */
  readonly found?: Readonly<Record<string, string>>;
  readonly stages: readonly Stage[];
}

/**
 * Steps refer to a host by its short name. After the run, the user may rename a host, or give its name to another machine. So the
 * plan records the addresses, by which later runs recognise the machines.
 */
interface RecordedAddresses {
  /** The servers of both ensembles, as in `{ "zk-old1": "10.0.0.1" }`. Present only for a move. */
  readonly members?: AddressByHostName;
  /** The consumers' hosts, in the same form. It tells a renamed host from a removed one. */
  readonly consumerHosts?: AddressByHostName;
  /** Each ensemble's servers, as in `{ source: ["10.0.0.1:2181"], … }`, for other stacks. Present for a move or a repointing. */
  readonly endpoints?: Readonly<Record<ActiveSide, readonly string[]>>;
}

type AddressByHostName = Readonly<Record<string, string>>;

/** Lets a later run detect that the user has edited the arguments since the plan was made. */
interface RecordedArguments {
  /** Of the user's arguments. A run is resumed only with the same arguments. */
  readonly choices?: Fingerprint;
  /** Of the consumers' commands. If they are edited later, their programs are checked again. */
  readonly commands?: Fingerprint;
  /** The directories, ports and files that the plan works on, by the name of the argument that sets each. */
  readonly places?: Readonly<Record<string, string>>;
}

/** A hash, made by `computeFingerprint`. */
type Fingerprint = string;

export function listSteps<StepType = Step>(plan: {
  readonly stages: readonly { readonly steps: readonly StepType[] }[];
}): StepType[] {
  return plan.stages.flatMap((stage) => stage.steps);
}

export function listPhaseSteps({ stages }: Pick<Plan, "stages">, phase: Phase): Step[] {
  return stages.filter((stage) => stage.phase === phase).flatMap(({ steps }) => steps);
}
