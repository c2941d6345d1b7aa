/**
 * Empties the root in which the metadata is rebuilt, since a meta that finds tables there does not wait for a recovery.
 * What was there is kept as a dump.
 */
import type { Direction } from "../../consumer";
import { Refusal, UserError } from "../../engine/errors";
import type { Step } from "../../engine/step";
import { waitFor } from "../../engine/wait";
import { defineStep, type Work } from "../../step-kind";
import {
  digestsIn,
  dumpTree,
  endpointOn,
  keepDump,
  removeTree,
  surveyTree,
  type TreeEndpoint,
} from "../../zookeeper/tree";
import { rootOf } from "../complain";
import { chrootOf, lockPathOf, readSettings } from "../config";
import type { Pegasus } from "../observe";
import { recordIn, type ClusterRecord } from "../record";

/** The lock node of a killed meta lives as long as its session. */
const SESSIONS_GONE_MS = 120_000;

interface Args {
  readonly consumer: string;
  /** Absent if the user has not named it. Then the record has it. */
  readonly root?: string;
  readonly record?: ClusterRecord;
  /** Names of the ZooKeeper servers' hosts. */
  readonly servers: readonly string[];
  readonly clientPort: number;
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
      servers: to.servers.map(({ name }) => name),
      clientPort: to.clientPort,
      path: desired.configPath,
    },
    says: `set aside what ${root} holds there as a dump beside the journal, and empty it`,
  });
}

export const clearRoot = defineStep<Args>({
  kind: "pg.clearRoot",
  async look(work) {
    const { endpoint, roots } = await rootsOf(work);
    const { znodes } = await surveyTree(endpoint, roots);
    const what = znodes === 0 ? "nothing" : `${znodes} znodes`;
    return { done: znodes === 0, found: `${what} below ${roots.join(", ")}` };
  },
  async apply(work) {
    const { args, host, world, run, say } = work;
    const { endpoint, roots } = await rootsOf(work);
    const finding = await waitFor(
      async () => {
        const { ephemerals } = await surveyTree(endpoint, roots);
        return { done: ephemerals === 0, found: `${ephemerals} ephemeral znodes below ${roots.join(", ")}` };
      },
      { timeoutMs: SESSIONS_GONE_MS, everyMs: 500 },
    );
    if (!finding.done) throw usedRoot(endpoint.name, finding.found);
    const name = `${args.consumer}-root-${run}`;
    const { path, bytes, sha256 } = await keepDump(world, { host, name }, dumpTree(endpoint, roots));
    const removed = await removeTree(endpoint, roots);
    say(`${removed} znodes set aside in ${path} and removed`);
    return { dump: path, sha256, bytes, removed };
  },
});

/** The root, and also the lock if it is not below the root. */
async function rootsOf({
  args,
  host,
  world,
}: Work<Args>): Promise<{ endpoint: TreeEndpoint; roots: string[] }> {
  const config = await host.readFile(args.path);
  if (!config) throw new UserError(`${host.name}:${args.path}: no such file`);
  const root = args.root ?? recordIn(args).root;
  const lock = lockPathOf(config, root);
  const endpoint = endpointOn({
    name: args.servers.join(", "),
    servers: args.servers.map((name) => ({ host: world.host(name), port: args.clientPort })),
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
      next: "Find out whose sessions those are (`cons`), stop them, and run the same command again.",
    },
  ]);
}
