/**
 * The fixture for fault injection tests. All tests of a file share one lab that is never reset, so each move starts
 * from whatever the previous fault left behind.
 */
import type { ActiveSide } from "../../../core/engine/operation";
import type { MigrationArgs } from "../../../core/migration/state/args";
import type { Lab } from "../../lab/lab";
import { betweenSteps, happening, within } from "../direct/faults";
import { after, LAST_WRITES, type Place } from "../direct/places";
import { Scene, type OnStep, type SceneStrategy, type Told } from "../direct/scene";
import { readTree, write, type Tree } from "../direct/tree";

/** Fault scenarios, keyed by test title. */
export type Faults = Readonly<Record<string, (scene: FaultScene) => Promise<void>>>;

/** Equivalent points in a move, which each strategy reaches after a different step. */
const PLACES = {
  snapshot: {
    beforeFence: after("zk.compact"),
    beforeStart: LAST_WRITES,
    afterLastWrites: after("zk.awaitQuorum"),
  },
  live: {
    beforeFence: after("check replication"),
    beforeStart: after("zk.distribute"),
    afterLastWrites: after("open"),
  },
};

/**
 * Registers the fixture's hooks. Call it at the top level of a test file.
 * @returns a getter for the scene
 */
export function useFaultScene(strategy: SceneStrategy): () => FaultScene {
  let scene: FaultScene;
  beforeAll(async () => {
    scene = await FaultScene.openFor(strategy);
  });
  afterAll(() => scene?.close());
  return () => scene;
}

export class FaultScene extends Scene {
  /** The paths that {@link writeOnTarget} created last, oldest first. */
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

  static async openFor(strategy: SceneStrategy): Promise<FaultScene> {
    const { lab } = await Scene.open("zookeeper");
    const { old } = lab.inventory;
    await write(old, "/kept", 200);
    return new FaultScene(lab, await readTree(old), strategy);
  }

  get places(): (typeof PLACES)["live"] {
    return PLACES[this.strategy ?? "live"];
  }

  /** Runs a fault-free move to `side`, unless that side is already active. */
  async beOn(side: ActiveSide): Promise<void> {
    if (this.active !== side) await this.thenAgain(side);
  }

  /** Creates 20 znodes below `path` on the target, and adds them to the expected tree. */
  async writeOnTarget(path: string): Promise<void> {
    const { new: target } = this.lab.inventory;
    this.writtenOnTarget = [path, ...(await write(target, path, 20))];
    this.expected = await readTree(target);
  }

  /** Runs a move, and starts `injectFault` at `point` while the move continues. */
  moveWhile(to: ActiveSide, place: Place, happen: () => Promise<unknown>): Promise<Told> {
    return happening((onStep) => this.move(this.args(), to, onStep), place, happen);
  }

  /** Like {@link moveWithConcurrentFault}, but the next step waits until `injectFault` has finished. */
  moveWaitingFor(to: ActiveSide, place: Place, happen: () => Promise<unknown>): Promise<Told> {
    return betweenSteps((onStep) => this.move(this.args(), to, onStep), place, happen);
  }

  /** Runs a move without a fault, and expects that it succeeds and that the destination has every znode. */
  async thenAgain(to: ActiveSide): Promise<void> {
    const told = await within(this.move(this.args(), to));
    expect(told).toMatchObject({ failed: "" });
    await this.expectWhole(to);
  }

  async expectWhole(side: ActiveSide): Promise<void> {
    const { old, new: target } = this.lab.inventory;
    expect(await readTree(side === "target" ? target : old)).toEqual(this.expected);
  }

  backAcceptingLoss(): Promise<Told> {
    return this.back({ ...this.args(), acceptDataLoss: true });
  }

  /**
   * Returns the sorted paths that are missing or different on the source, and no longer expects them in later moves.
   */
  async takeLosses(): Promise<string[]> {
    const before = this.expected;
    this.expected = await readTree(this.lab.inventory.old);
    return Object.keys(before)
      .filter((path) => this.expected[path] !== before[path])
      .sort();
  }

  async newFollowers(): Promise<[string, string]> {
    const leader = await this.newLeader();
    return this.newEnsemble.map(({ name }) => name).filter((name) => name !== leader) as [string, string];
  }

  async cutPower(names: readonly string[]): Promise<void> {
    await Promise.all(names.map((name) => this.lab.host(name).kill()));
  }

  /**
   * Waits until no host lock is held. A host that was cut off releases its lock after 30 s without the lock's owner.
   */
  async untilUnlocked(): Promise<void> {
    const wait = "flock --verbose --wait 60 /var/lib/pulumi-zookeeper/lock true";
    await Promise.all(this.lab.specs.map(({ name }) => this.on(name, wait)));
  }

  protected override async move(args: MigrationArgs, to: ActiveSide, onStep?: OnStep): Promise<Told> {
    const told = await super.move(args, to, onStep);
    // Detects a silent fallback to a snapshot in a live migration. Only a rollback from a broken target may fall back.
    if (!this.strategy && to === "target") expect(told.said).not.toContain("copy the rest of");
    this.active = told.failed === "" ? to : undefined;
    return told;
  }
}
