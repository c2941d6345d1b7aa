/**
 * Moves during which faults happen. All tests of a file share one lab, and nothing is reset in between. So the next
 * move starts with whatever a fault has left behind.
 */
import type { ActiveSide } from "../../../core/engine/operation";
import type { MigrationArgs } from "../../../core/migration/state/args";
import type { Lab } from "../../lab/lab";
import { betweenSteps, happening, within } from "../direct/faults";
import { after, LAST_WRITES, type Place } from "../direct/places";
import { Scene, type OnStep, type SceneStrategy, type Told } from "../direct/scene";
import { readTree, write, type Tree } from "../direct/tree";

/** Tests by their names. */
export type Faults = Readonly<Record<string, (scene: FaultScene) => Promise<void>>>;

/** Places in a move that each strategy reaches after another step. */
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

/** Call this at the top of a test file. @returns a function that gives each test the scene */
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
  /** Where the last move ended. Undefined if it failed. */
  private active: ActiveSide | undefined = "source";

  private constructor(
    lab: Lab,
    /** Every znode that a move must bring along. */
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

  /** Where these places are in a move of this scene's strategy. */
  get places(): (typeof PLACES)["live"] {
    return PLACES[this.strategy ?? "live"];
  }

  /** Moves to that side without a fault, unless the last move has ended there. */
  async beOn(side: ActiveSide): Promise<void> {
    if (this.active !== side) await this.thenAgain(side);
  }

  /** Writes some more znodes on the target. */
  async writeOnTarget(path: string): Promise<void> {
    const { new: target } = this.lab.inventory;
    this.writtenOnTarget = [path, ...(await write(target, path, 20))];
    this.expected = await readTree(target);
  }

  /** Starts a move, and calls `happen` at that place. */
  moveWhile(to: ActiveSide, place: Place, happen: () => Promise<unknown>): Promise<Told> {
    return happening((onStep) => this.move(this.args(), to, onStep), place, happen);
  }

  /** The same, but the next step waits for `happen`. */
  moveWaitingFor(to: ActiveSide, place: Place, happen: () => Promise<unknown>): Promise<Told> {
    return betweenSteps((onStep) => this.move(this.args(), to, onStep), place, happen);
  }

  /** Runs the same command again. It must succeed, and that side must have every znode. */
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

  /** The paths that are missing or different on the source, sorted. Later moves no longer have to bring them. */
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

  /** Waits until no host is locked. A host that was cut off releases the lock after half a minute without its owner. */
  async untilUnlocked(): Promise<void> {
    const wait = "flock --verbose --wait 60 /var/lib/pulumi-zookeeper/lock true";
    await Promise.all(this.lab.specs.map(({ name }) => this.on(name, wait)));
  }

  protected override async move(args: MigrationArgs, to: ActiveSide, onStep?: OnStep): Promise<Told> {
    const told = await super.move(args, to, onStep);
    // Otherwise the tests of the default strategy could pass by snapshot. A rollback needs it if the target is broken.
    if (!this.strategy && to === "target") expect(told.said).not.toContain("bring the rest of");
    this.active = told.failed === "" ? to : undefined;
    return told;
  }
}
