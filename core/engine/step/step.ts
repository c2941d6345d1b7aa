/** A step is one action on one host. It is only data, which the journal stores: the handler of its `kind` does the work. */

export type Json =
  null | boolean | number | string | readonly Json[] | { readonly [key: string]: Json | undefined };
export type JsonObject = { readonly [key: string]: Json | undefined };

/** The host of a step that runs on the machine that runs Pulumi. */
export const LOCAL_HOST = "localhost";

export interface Step extends ResumeTraits, UndoTraits {
  /** Unique within the plan and stable across replanning, such as `stop zk-old1`. */
  readonly id: string;
  /** Short name of the host that is changed, or {@link LOCAL_HOST}. */
  readonly host: string;
  /** Selects the handler that runs the step. */
  readonly kind: string;
  /** Taken from the definition of the step's kind. */
  readonly role?: Role;
  /**
   * Names of the things that the step acts on, and facts found during planning. Never a command, a directory or a
   * secret.
   */
  readonly params: JsonObject;
  /** The step's text in the plan, without the host: `stop (follower)`. */
  readonly description: string;
  /** A short label for the preview's summary, for steps that edit, restart or verify. Defaults to `description`. */
  readonly brief?: string;
  /** What the step verifies, for the report: `the business's own check`. Absent if the step verifies nothing. */
  readonly verifies?: string;
  /** Describes the step's undo action. Absent if there is nothing to undo. */
  readonly undo?: string;
}

/** What to do about a step if its run is interrupted. All flags are off by default. */
interface ResumeTraits {
  /**
   * Later steps rely on this step's effect until the plan ends, such as on a server being stopped. A resumed run checks the step
   * again, and discards its work if the effect is gone.
   */
  readonly lasting?: true;
  /**
   * Like {@link lasting}, but only until the step with that id begins. For example, a server stays stopped until it is
   * seeded and started again.
   */
  readonly holdsUntil?: string;
  /** The step starts a process. If a resumed run finds that process stopped, as after a reboot, it goes back to this step. */
  readonly startsAgain?: true;
  /**
   * The step stops a process, but leaves a timer on the host, which starts the process again if this program dies. The engine
   * ignores this flag. It only lets messages tell the operator that the pause will end by itself.
   */
  readonly restartsByItself?: true;
  /**
   * If a repointing is interrupted in the middle of this step, the hosts cannot show how far the step has got. The repointing is
   * then planned anew instead of being resumed.
   */
  readonly replansIfInterrupted?: true;
}

/** What a step means for undoing its run. Both flags are off by default. */
interface UndoTraits {
  /** Once this step has begun, the run can no longer be undone step by step. The rollback is a new plan. */
  readonly pointOfNoReturn?: true;
  /**
   * The step's undo checks that abandoning the run loses no data. It runs before all other undos, and before a resumed
   * run goes back to its first stage. If that undo fails, nothing else is touched unless the user has accepted data
   * loss.
   */
  readonly guardsUndo?: true;
}

/** The fields that are derived from a step's kind, params and the arguments, and are therefore not journaled. */
export type StepTexts = Pick<Step, "role" | "description" | "undo" | "brief" | "verifies">;

/** The purpose of a step kind. Summaries and reports select steps by role. */
export type Role = (typeof ROLE_NAMES)[number];

export const ROLE_NAMES = [
  // Tests a precondition.
  "check",
  // Records or sets up something that later steps need.
  "prepare",
  // Stops writes at once.
  "fence",
  // Stops a part of a consumer. Its clients keep working for a while, until a lease expires.
  "suspend",
  // Copies data to the destination.
  "copy",
  // Edits a consumer's configuration file.
  "edit",
  // Starts, restarts or reconnects a server.
  "restart",
  // Makes a consumer recreate its data in ZooKeeper.
  "rebuild",
  // Confirms that the work has had its effect.
  "verify",
  // Lets clients or writers work again.
  "resume",
  // Removes what is no longer needed.
  "cleanup",
] as const;
