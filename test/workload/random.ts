/** Pseudo-random choices that depend only on a name, such as a seed and the purpose of the stream. */
import { createHash } from "node:crypto";

export class Random {
  private state: number;

  constructor(name: string) {
    this.state = createHash("sha256").update(name).digest().readInt32BE();
  }

  chance(probability: number): boolean {
    return this.drawFraction() < probability;
  }

  below(limit: number): number {
    return Math.floor(this.drawFraction() * limit);
  }

  pick<Value>(values: readonly Value[]): Value {
    return values[this.below(values.length)]!;
  }

  /** Calls one of the functions, with a probability that is proportional to its weight. */
  callWeighted<Value>(choices: readonly (readonly [weight: number, create: () => Value])[]): Value {
    let rest = this.drawFraction() * choices.reduce((sum, [weight]) => sum + weight, 0);
    return choices.find(([weight]) => (rest -= weight) < 0)![1]();
  }

  /** Mulberry32. The generators of fast-check record every value for shrinking, which a million requests cannot afford. */
  private drawFraction(): number {
    this.state = (this.state + 0x6d2b79f5) | 0;
    let mixed = Math.imul(this.state ^ (this.state >>> 15), this.state | 1);
    mixed ^= mixed + Math.imul(mixed ^ (mixed >>> 7), mixed | 61);
    return ((mixed ^ (mixed >>> 14)) >>> 0) / 2 ** 32;
  }
}
