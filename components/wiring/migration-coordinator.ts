/**
 * The work that a `ZkDataMigration` does in the user's program after its constructor has returned. Only then has the
 * program constructed the migration's `ConsumerRepoint` resources, the _repointings_.
 *
 * 1. Before the migration is sent to Pulumi, the program is checked as a whole. The migration then waits in a queue,
 *    because the migrations of a stack run one after the other.
 * 2. When Pulumi has returned the outputs of the migration and its repointings, the next migration may begin. A preview
 *    fails at this point if those outputs show a problem.
 */
import type { Consumers } from "./declared-consumers";
import { Dependents } from "./dependents";
import type { InstallProblems } from "./install-problems";
import { joinMigrationQueue, type QueuePlace } from "./migration-queue";
import { checkAllRepointed, checkMovedTogether, waitForAnswers, type Repointing } from "./repointings";
import * as pulumi from "./sdk";
import { checkStackConfiguration } from "./steered-migrations";
import { throwIfProblems } from "./throw-problems";

export class MigrationCoordinator {
  /** Each `ConsumerRepoint` adds itself here. */
  readonly repointings: Dependents<Repointing>;
  private readonly queuePlace: QueuePlace;

  /** @param args the migration's arguments, completed from the stack's configuration */
  constructor(
    private readonly name: string,
    private readonly args: { readonly finalized?: unknown; readonly consumers?: Consumers },
  ) {
    this.repointings = new Dependents(name);
    this.queuePlace = joinMigrationQueue();
  }

  /**
   * Step 1.
   * @param programArgs the arguments as the program has passed them, which must not contradict the stack's configuration
   * @throws RunError if a consumer has no repointing, or the stack's configuration is wrong or contradicts an argument
   */
  async waitUntilReadyToRegister(programArgs: object): Promise<void> {
    const { name, args } = this;
    const repointings = await this.repointings.collected;
    if (this.needsRepointings) throwIfProblems(checkAllRepointed(name, args.consumers ?? {}, repointings));
    throwIfProblems(await checkStackConfiguration(name, programArgs));
    await this.queuePlace.previousFinished;
  }

  /**
   * Step 2.
   * @throws RunError if a preview has found that the target cannot be installed, or would leave out a repointing
   */
  async waitUntilFinished(
    migration: pulumi.CustomResource,
    installProblems: InstallProblems | undefined,
  ): Promise<void> {
    const outputs = await waitForAnswers(migration, await this.repointings.collected);
    const isPreview = pulumi.isDryRun();
    this.queuePlace.leave();

    // Normally the migration's `check` has already reported the target's problems, and so ended the preview. If
    // `--target` has left the migration out, they have to be reported here.
    throwIfProblems((await installProblems) ?? []);
    if (isPreview && this.needsRepointings) throwIfProblems(checkMovedTogether(outputs));
  }

  /** A finalized migration pauses no consumer any more, so the program may drop its repointings. */
  private get needsRepointings(): boolean {
    return this.args.finalized !== true;
  }
}
