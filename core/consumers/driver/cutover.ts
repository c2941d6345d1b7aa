/**
 * The optional methods of a driver that run around the cutover or later, in the order in which a migration uses them. A consumer is
 * *forwarded* if it keeps running through the cutover, and reaches the destination through the old addresses.
 */
import type { Run } from "../../engine/journal";
import type { Step } from "../../engine/step";
import type { RuntimeContext } from "../../zookeeper/steps/definition/runtime";
import type { HostContext } from "./context";
import type { ConsumerMove } from "./move";

export interface CutoverSupport<Args, Facts> {
  /**
   * Plans the steps that stage the edits before the writers stop (`../steps/staged-edit.ts`).
   * @returns undefined unless a reload is enough to repoint every server
   * @default the edits are not staged, so the writers wait for the consumer's own resource if they need an edit
   */
  planStaging?(move: ConsumerMove<Args, Facts>): Step[] | undefined;

  /**
   * Lists one host's ZooKeeper sessions with `from`, so that the cutover ends them instead of carrying them over. Implement this
   * for a program that opens a new session after every disconnection, as ClickHouse does. Such a program would otherwise wait
   * for the ephemeral znodes of its own old session to expire.
   * @throws MigrationError if the sessions are unknown
   * @default the sessions of a forwarded consumer are carried over
   */
  listSessions?(context: Omit<HostContext<Args>, "runtime">): Promise<readonly bigint[]>;

  /**
   * Plans steps that wait, right after the cutover, until a forwarded consumer can write again. The move's clean-up is held back
   * meanwhile, so that it does not slow down the reconnection. Each step returns the time at which the pause has ended
   * (`writableSchema`). The steps must end within `timeoutMs`, and must not fail.
   * @default no pause is reported for the consumer
   */
  planResumeChecks?(move: ConsumerMove<Args, Facts>, timeoutMs: number): Step[];

  /**
   * Looks for harm that the move or the repointing has done although the consumer works. Runs once the consumer is repointed and
   * its writers have resumed, and must not fail.
   * @returns warnings that begin with the affected hosts
   * @default none
   */
  findSideEffects?(context: FinishedRepointing<Args>): Promise<string[]>;

  /**
   * Plans steps that check that the consumer works. If the ensemble has TTL znodes, a live move restarts one more ZooKeeper server
   * after all consumers are repointed. That disconnects the consumers again, and these steps follow.
   * @default none
   */
  planHealthChecks?(move: ConsumerMove<Args, Facts>): Step[];
}

/** A repointed consumer, with the journal's records of its move and of its repointing. */
export interface FinishedRepointing<Args> {
  readonly runtime: RuntimeContext;
  readonly consumer: Args;
  readonly move: Run;
  readonly repointing: Run;
}
