/**
 * Proves that the cluster works on its new ensemble, and is the same as before. This comes before the writers are
 * released, since everything can still be compared until then.
 */
import type { Direction } from "../../driver";
import { MigrationError } from "../../../engine/errors";
import type { Observation, Step } from "../../../engine/step";
import { waitFor } from "../../../engine/wait";
import { defineStep, type Work } from "../../../zookeeper/define-step";
import { joinedEnsemble } from "../joined-ensemble";
import { portsOf, type Pegasus } from "../observe";
import { verifyCluster, type Expected, type ClusterVerification } from "../verify";
import { downId, ensureMetaIsDown } from "./ensure-meta-is-down";
import { leasesId, waitForLeases } from "./wait-for-leases";

const PROVEN =
  "every meta with the new hosts_list, one leads, level, nodes, tables and envs as before, every partition fully healthy";

interface Args extends Expected {
  readonly timeoutSeconds: number;
}

/** For the report of a recovery: how long reads and writes were stopped. */
type Stopped = {
  readonly leases: string;
  readonly takingOver: string;
};

export function verifyHealthyStep({ desired, facts }: Pegasus, direction: Direction): Step {
  const { name, method, acceptLost, skipBadNodes, healthTimeoutSeconds } = desired;
  return verifyHealthy.step({
    id: `healthy ${name}`,
    host: facts.shell.on ?? "ops",
    args: {
      consumer: name,
      shell: facts.shell,
      metas: portsOf(facts),
      ...joinedEnsemble(desired, direction),
      timeoutSeconds: healthTimeoutSeconds,
      record: facts.record,
      mayReturn: method === "recover" && acceptLost,
      mayChange: method === "copy" ? acceptLost : undefined,
      mayLackNodes: (method === "recover" && skipBadNodes) || undefined,
    },
    proves: "the cluster is what it was",
    says: `prove: ${PROVEN}`,
    brief: PROVEN,
  });
}

export const verifyHealthy = defineStep<Args, ClusterVerification & Partial<Stopped>>({
  kind: "pg.healthy",
  observe: async (work) => (work.applied ? verifyTree(work) : { done: false, found: "not proven yet" }),
  async apply(work) {
    const { args, say } = work;
    let last = "";
    const { done, found, result } = await waitFor(
      async () => {
        const observation = await verifyTree(work);
        if (!observation.done && observation.found !== last) say((last = observation.found));
        return observation;
      },
      { timeoutMs: args.timeoutSeconds * 1000, everyMs: 1000 },
    );
    if (!done || !result) {
      throw new MigrationError(
        `not healthy ${args.timeoutSeconds} s after the metas started: ${found}. ` +
          `Check the metas' logs, and \`ls -d\`, \`nodes -d\`, \`ddd_diagnose\`.${formatMayChange(args)}`,
      );
    }
    const stopped = stoppedFor(work);
    if (stopped) say(`reads and writes were stopped ${stopped.leases}, then ${stopped.takingOver}`);
    return { ...result, ...stopped };
  },
});

function verifyTree({ args, world, result }: Work<Args>): Promise<Observation<ClusterVerification>> {
  const workedSince = args.metas.some(
    ({ name }) => result(ensureMetaIsDown, downId(name)).ranOn !== undefined,
  );
  return verifyCluster(world, args, { workedSince });
}

/** How long clients had to wait until the leases had run out, and how long after that until they were served again. */
function stoppedFor({ args, resultIfAny }: Work<Args>): Stopped | undefined {
  const waited = resultIfAny(waitForLeases, leasesId(args.consumer));
  if (!waited) return undefined;
  const seconds = (new Date().getTime() - Date.parse(waited.endedAt)) / 1000;
  return {
    leases: `for ${waited.seconds} s at most, until the leases had run out`,
    takingOver: `for ${seconds.toFixed(1)} s, until the replica servers had taken over every partition`,
  };
}

/** A copy takes the tables as they are. Only the person who changed them can say whether that was wanted. */
function formatMayChange({ mayChange }: Args): string {
  if (mayChange === undefined)
    return " If somebody changed a table meanwhile, change it back until the move is done.";
  if (mayChange) return "";
  return " If somebody dropped, created or changed a table meanwhile, acceptLost: true takes the tables as they are.";
}
