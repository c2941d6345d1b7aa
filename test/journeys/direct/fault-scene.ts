/**
 * Moves during which faults happen. All tests of a file share one lab, and nothing is reset in between. So the next
 * move starts with whatever a fault has left behind.
 */
import type { ActiveSide } from "../../../core/engine/operation";
import type { Lab } from "../../../lab/lab";
import { happening, within } from "./faults";
import { Scene, type Told } from "./scene";
import { readTree, write, type Tree } from "./tree";

export class FaultScene extends Scene {
  private constructor(
    lab: Lab,
    /** Every znode that a move must bring along. */
    private expected: Tree,
  ) {
    super(lab);
  }

  static override async open(): Promise<FaultScene> {
    const { lab } = await Scene.open("zookeeper");
    const { old } = lab.inventory;
    await write(old, "/kept", 200);
    return new FaultScene(lab, await readTree(old));
  }

  /** Writes some more znodes on the target. */
  async writeOnTarget(path: string): Promise<void> {
    const { new: target } = this.lab.inventory;
    await write(target, path, 5);
    this.expected = await readTree(target);
  }

  /** Starts a move, and calls `happen` once it has said the line. */
  moveWhile(to: ActiveSide, line: RegExp, happen: () => Promise<unknown>): Promise<Told> {
    return happening((onLine) => this.move(this.desired(), to, onLine), line, happen);
  }

  /** Runs the same command again. It must succeed, and that side must have every znode. */
  async thenAgain(to: ActiveSide): Promise<void> {
    const told = await within(this.move(this.desired(), to));
    expect(told).toMatchObject({ failed: "" });
    await this.expectWhole(to);
  }

  async expectWhole(side: ActiveSide): Promise<void> {
    const { old, new: target } = this.lab.inventory;
    expect(await readTree(side === "target" ? target : old)).toEqual(this.expected);
  }

  /** Waits until no host is locked. A host that was cut off releases the lock after half a minute without its owner. */
  async untilUnlocked(): Promise<void> {
    const wait = "flock --verbose --wait 60 /var/lib/pulumi-zookeeper/lock true";
    await Promise.all(this.lab.specs.map(({ name }) => this.on(name, wait)));
  }
}
