/**
 * The fixture for fault injection tests. All tests of a file share one lab that is never reset, so each move starts
 * from whatever the previous fault left behind.
 */
import type { ActiveSide } from "../../../core/engine/operation";
import type { MigrationArgs } from "../../../core/migration/state/args";
import type { Lab } from "../../lab/lab";
import { waitForLabQuorum } from "../../lab/old-zookeeper";
import { readLossTokens } from "../../loss-tokens";
import { runWithFaultBetweenSteps, runWithConcurrentFault, withCommandTimeout } from "../direct/faults";
import type { RunPoint } from "../direct/run-points";
import { Scene, type StepListener, type SceneStrategy, type CapturedRun } from "../direct/scene";
import { readTree, createZnodes, type Tree } from "../direct/tree";
import { queryMembers } from "../harness/members";

export class FaultScene extends Scene {
  /** The paths that {@link createZnodesOnTarget} created last, oldest first. */
  writtenOnTarget: readonly string[] = [];
  /** The side on which the last move ended, or undefined if that move failed. */
  private active: ActiveSide | undefined = "source";

  private constructor(
    lab: Lab,
    /** The znodes that every move must preserve. */
    private expected: Tree,
    strategy: SceneStrategy,
  ) {
    super(lab, false, strategy);
  }

  static async openWithStrategy(strategy: SceneStrategy): Promise<FaultScene> {
    const { lab } = await Scene.open("zookeeper");
    const { old } = lab.inventory;
    await createZnodes(old, "/kept", 200);
    return new FaultScene(lab, await readTree(old), strategy);
  }

  /** Runs a fault-free move to `side`, unless that side is already active. */
  async ensureActiveSide(side: ActiveSide): Promise<void> {
    if (this.active !== side) await this.expectMoveSucceeds(side);
    if (side === "source") await waitForLabQuorum(this.lab.oldEnsemble);
  }

  /** Creates 20 znodes below `path` on the target, and adds them to the expected tree. */
  async createZnodesOnTarget(path: string): Promise<void> {
    const { new: target } = this.lab.inventory;
    this.writtenOnTarget = [path, ...(await createZnodes(target, path, 20))];
    this.expected = await readTree(target);
  }

  /** Runs a move, and starts `injectFault` at `point` while the move continues. */
  moveWithConcurrentFault(
    to: ActiveSide,
    point: RunPoint,
    injectFault: () => Promise<unknown>,
  ): Promise<CapturedRun> {
    return runWithConcurrentFault((onStep) => this.move(this.buildArgs(), to, onStep), point, injectFault);
  }

  /** Like {@link moveWithConcurrentFault}, but the next step waits until `injectFault` has finished. */
  moveWithFaultBetweenSteps(
    to: ActiveSide,
    point: RunPoint,
    injectFault: () => Promise<unknown>,
  ): Promise<CapturedRun> {
    return runWithFaultBetweenSteps((onStep) => this.move(this.buildArgs(), to, onStep), point, injectFault);
  }

  /** Runs a move without a fault, and expects that it succeeds and that the destination has every znode. */
  async expectMoveSucceeds(to: ActiveSide): Promise<void> {
    const result = await withCommandTimeout(this.move(this.buildArgs(), to));
    expect(result).toMatchObject({ failed: "" });
    await this.expectSideHasAllZnodes(to);
  }

  async expectSideHasAllZnodes(side: ActiveSide): Promise<void> {
    const { old, new: target } = this.lab.inventory;
    expect(await readTree(side === "target" ? target : old)).toEqual(this.expected);
    // A live migration forwards by default, so a silent fallback would leave the old addresses dead.
    if (side === "target" && !this.strategy) expect(await readTree(old)).toEqual(this.expected);
    if (side === "source") await this.expectOldAddressesNotForwarded();
  }

  /** Rolls back with the tokens that a refused rollback has printed. */
  rollBackAcceptingLoss(refused: CapturedRun): Promise<CapturedRun> {
    return this.moveBack({ ...this.buildArgs(), acceptLoss: readLossTokens(refused.failed) });
  }

  /**
   * Returns the sorted paths that are missing or different on the source, and no longer expects them in later moves.
   */
  async collectLostPaths(): Promise<string[]> {
    const before = this.expected;
    this.expected = await readTree(this.lab.inventory.old);
    return Object.keys(before)
      .filter((path) => this.expected[path] !== before[path])
      .sort();
  }

  async findTargetFollowers(): Promise<[string, string]> {
    const leader = await this.findTargetLeader();
    return this.newEnsemble.map(({ name }) => name).filter((name) => name !== leader) as [string, string];
  }

  async cutPower(names: readonly string[]): Promise<void> {
    await Promise.all(names.map((name) => this.lab.host(name).kill()));
  }

  /** While the old addresses are forwarded, reading them shows the target's data and proves nothing about the source. */
  private async expectOldAddressesNotForwarded(): Promise<void> {
    const { oldEnsemble, inventory } = this.lab;
    const members = await queryMembers(
      this.lab,
      oldEnsemble.map(({ name }) => name),
    );
    expect(members.filter(({ version }) => version === inventory.distribution.version)).toEqual([]);
  }

  protected override async move(
    args: MigrationArgs,
    to: ActiveSide,
    onStep?: StepListener,
  ): Promise<CapturedRun> {
    const result = await super.move(args, to, onStep);
    // Detects a silent fallback to a snapshot in a live migration. Only a rollback from a broken target may fall back.
    if (!this.strategy && to === "target") expect(result.output).not.toContain("copy the rest of");
    this.active = result.failed === "" ? to : undefined;
    return result;
  }
}
