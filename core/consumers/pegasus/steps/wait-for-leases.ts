/**
 * Waits until no replica server serves any more. One that still serves by the old metadata ignores the new one, or
 * ends. A meta that is started meanwhile would renew the leases.
 */
import { setTimeout as pause } from "node:timers/promises";
import { MigrationError } from "../../../engine/errors";
import type { Step } from "../../../engine/step";
import { defineStep, runsOnce } from "../../../zookeeper/define-step";
import type { World } from "../../../transports/contract";
import { isFree } from "../../../zookeeper/service/stop-server";
import { portsOf, type Pegasus } from "../observe";
import type { MetaPort } from "../running";

interface Args {
  readonly metas: readonly MetaPort[];
  readonly seconds: number;
}

interface Waited {
  readonly seconds: number;
  /** By this machine's clock, as ISO 8601. */
  readonly endedAt: string;
}

export function waitForLeasesStep({ desired, facts }: Pegasus): Step {
  const seconds = facts.record?.leaseSeconds ?? facts.withoutMeta.stoppedAfter;
  return waitForLeases.step({
    id: leasesId(desired.name),
    host: facts.metas[0]?.name ?? "ops",
    args: { metas: portsOf(facts), seconds },
    says: `wait ${seconds} s with every meta down: until each replica server's lease has run out`,
  });
}

export function leasesId(consumer: string): string {
  return `leases of ${consumer}`;
}

export const waitForLeases = defineStep<Args, Waited>({
  kind: "pg.lease",
  observe: runsOnce("every lease has run out", "not waited for"),
  async apply({ args: { metas, seconds }, world }) {
    const until = performance.now() + seconds * 1000;
    for (;;) {
      await allDownOrFail(world, metas);
      const left = until - performance.now();
      if (left <= 0) return { seconds, endedAt: new Date().toISOString() };
      await pause(Math.min(left, 1000));
    }
  },
});

async function allDownOrFail(world: World, metas: readonly MetaPort[]): Promise<void> {
  for (const { name, port } of metas) {
    const observation = await isFree({ host: world.host(name), port });
    if (!observation.done)
      throw new MigrationError(
        `${name}: ${observation.found}: somebody started a meta server while the leases had to run out. Stop it, and run the same command again.`,
      );
  }
}
