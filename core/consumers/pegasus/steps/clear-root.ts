/**
 * Empties the root in which the metadata is rebuilt, since a meta that finds tables there does not wait for a recovery.
 * What was there is kept as a dump. The root is then marked as {@link RECOVERING}.
 */
import type { Direction } from "../../driver";
import { Refusal, MigrationError } from "../../../engine/errors";
import type { Step } from "../../../engine/step";
import { waitFor } from "../../../engine/wait";
import { defineStep, type Work } from "../../../zookeeper/define-step";
import { serverAt } from "../../../zookeeper/client/zkwire";
import {
  digestsIn,
  dumpTree,
  endpointOn,
  keepDump,
  removeTree,
  surveyTree,
  type TreeEndpoint,
} from "../../../zookeeper/tree";
import { rootOf } from "../check";
import { chrootOf, lockPathOf, readSettings } from "../config";
import { RECOVERING, serversOf, withEnsemble, type Servers } from "../metadata";
import type { Pegasus } from "../observe";
import { recordIn, type ClusterRecord } from "../record";

/** The lock node of a killed meta lives as long as its session. */
const SESSIONS_GONE_MS = 120_000;

interface Args extends Servers {
  readonly consumer: string;
  /** Absent if the user has not named it. Then the record has it. */
  readonly root?: string;
  readonly record?: ClusterRecord;
  /** Path of config.ini, which names the lock. */
  readonly path: string;
}

export function clearRootStep({ desired, facts }: Pegasus, { to }: Direction): Step {
  const root = rootOf(desired, facts) ?? "the cluster's root";
  return clearRoot.step({
    id: `empty root of ${desired.name}`,
    // A ZooKeeper host may be unreachable, but all hosts of the metas must be reachable.
    host: facts.metas[0]?.name ?? "ops",
    args: {
      consumer: desired.name,
      root: desired.clusterRoot,
      record: facts.record,
      ...serversOf(to),
      path: desired.configPath,
    },
    says: `set aside what ${root} holds there as a dump beside the journal, and empty it`,
  });
}

export const clearRoot = defineStep<Args>({
  kind: "pg.clearRoot",
  async observe(work) {
    const { endpoint, roots } = await rootsOf(work);
    const { znodes } = await surveyTree(endpoint, roots);
    const isMarked = await withEnsemble(work.world, work.args, (client) => client.exists(markOf(work.args)));
    // The root itself, and the mark.
    const done = isMarked !== undefined && znodes === 2;
    return { done, found: `${done ? "nothing" : `${znodes} znodes`} below ${roots.join(", ")}` };
  },
  async apply(work) {
    const { args, host, world, run, say } = work;
    const { endpoint, roots } = await rootsOf(work);
    const observation = await waitFor(
      async () => {
        const { ephemerals, znodes } = await surveyTree(endpoint, roots);
        return {
          znodes,
          done: ephemerals === 0,
          found: `${ephemerals} ephemeral znodes below ${roots.join(", ")}`,
        };
      },
      { timeoutMs: SESSIONS_GONE_MS, everyMs: 500 },
    );
    if (!observation.done) throw usedRoot(endpoint.name, observation.found);
    if (observation.znodes === 0) return mark(work);
    const name = `${args.consumer}-root-${run}`;
    const { path, bytes, sha256 } = await keepDump(world, { host, name }, dumpTree(endpoint, roots));
    const removed = await removeTree(endpoint, roots);
    await mark(work);
    say(`${removed} znodes set aside in ${path} and removed`);
    return { dump: path, sha256, bytes, removed };
  },
});

function markOf(args: Args): string {
  return `${args.root ?? recordIn(args).root}/${RECOVERING}`;
}

/** Creates the root and its parents too, open to all like those that a meta creates. */
function mark({ args, world }: Work<Args>): Promise<void> {
  return withEnsemble(world, args, async (client) => {
    let path = "";
    for (const name of markOf(args).split("/").slice(1)) {
      path += `/${name}`;
      if (!(await client.exists(path))) await client.create(path, Buffer.alloc(0));
    }
  });
}

/** The root, and also the lock if it is not below the root. */
async function rootsOf({
  args,
  host,
  world,
}: Work<Args>): Promise<{ endpoint: TreeEndpoint; roots: string[] }> {
  const config = await host.readFile(args.path);
  if (!config) throw new MigrationError(`${host.name}:${args.path}: no such file`);
  const root = args.root ?? recordIn(args).root;
  const lock = lockPathOf(config, root);
  const endpoint = endpointOn({
    name: args.servers.join(", "),
    servers: args.servers.map((name) => serverAt({ host: world.host(name), port: args.clientPort })),
    chroot: chrootOf(readSettings(config).hostsList),
    digest: digestsIn(world),
  });
  return { endpoint, roots: lock === root || lock.startsWith(`${root}/`) ? [root] : [root, lock] };
}

function usedRoot(where: string, found: string): Refusal {
  return new Refusal([
    {
      where,
      found,
      expected: "no meta server alive on the root that is about to be emptied",
      fix: "Find out whose sessions those are (`cons`), stop them, and run the same command again.",
    },
  ]);
}
