/**
 * Computes what the destination's servers must hold, from the files that they were given. This runs while the servers
 * load those files, so the proof does not make the pause longer.
 */
import type { Step } from "../../engine/step";
import { defineStep, runsOnce } from "../define-step";
import { computeTree } from "../files/expected-tree";
import type { TreeSums } from "../files/replayed-tree";
import { distribute } from "./distribute";
import type { Folders } from "./judge-files";
import { targetsOf, type MoveArgs, type MoveFacts } from "./move";
import { tail } from "./tail";

interface Args extends Folders {
  /** All have the same files, so we read those of the first. */
  readonly to: readonly string[];
}

export interface ExpectedTree extends TreeSums {
  readonly zxid: string;
}

export function expectedTreeStep({ destination }: MoveArgs, facts: MoveFacts): Step {
  const { dataDir, dataLogDir } = destination;
  const to = targetsOf(facts);
  return expectedTree.step({
    host: to[0] ?? "ops",
    args: { to, dataDir, dataLogDir },
    says: "compute from the files what each server must hold",
  });
}

export const expectedTree = defineStep<Args, ExpectedTree>({
  kind: "zk.expectedTree",
  id: "expected tree",
  observe: runsOnce("computed", "not computed yet"),
  async apply({ host, args, result, resultIfAny }) {
    const { name, zxid, znodes, digest, aclDigest } = result(distribute);
    // Servers that follow the origin live start before there is a tail.
    const { log, zxid: end } = resultIfAny(tail) ?? {};
    if (log === undefined || end === undefined) return { znodes, digest, aclDigest, zxid };
    const file = (path: string) => ({
      file: `${host.name}:${path}`,
      open: async () => (await host.readStream(path)) as AsyncIterable<Buffer>,
    });
    const { lastZxid, ...sums } = await computeTree(
      file(`${args.dataDir}/version-2/${name}`),
      { znodes, digest, aclDigest },
      file(`${args.dataLogDir}/version-2/${log}`),
    );
    if (lastZxid?.toString() !== end) {
      throw new Error(`${host.name}: the log ends at ${lastZxid}, not at ${end} as it was written`);
    }
    return { ...sums, zxid: end };
  },
});
