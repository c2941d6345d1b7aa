/**
 * Proves that the started ensemble holds what was handed over. Every server has the expected number of znodes and is
 * not behind. The tree that it loaded has the digest that we computed from the files. A write on one server is seen on
 * all others. No consumer is repointed before this.
 */
import { showZxid } from "../files/file-name";
import { Refusal } from "../../engine/errors";
import type { Step } from "../../engine/step";
import type { Work } from "../define-step";
import { defineStep, runsOnce } from "../define-step";
import { highestZxid } from "../ask";
import { probeWrite } from "../probe";
import { endpointsOf, type Ensemble, type Server } from "../side";
import { changesAfter } from "./changes-after";
import { expectedTree, type ExpectedTree } from "./expected-tree";
import { distribute } from "./distribute";
import { compareAnswer, compareLoaded, compareServed, type Expected } from "./loaded-tree";
import type { MoveArgs, MoveFacts } from "./move";

interface Args extends Ensemble {
  readonly dataDir: string;
  /** Absent in journals of earlier releases. */
  readonly dataLogDir?: string;
  /** The log in which a server writes the digest of what it loaded. Absent if it writes none. */
  readonly logFile?: string;
  /** They follow the origin live, so nobody else may write there, and neither may we. */
  readonly follows?: boolean;
}

/** What was compared, for the report. */
export interface TreeVerification extends ExpectedTree {
  readonly servers: readonly string[];
  /** Servers whose whole tree was compared. */
  readonly trees: readonly string[];
  /** The last zxid after the proof, such as `0x200000008`. While it stays the same, nobody has used the ensemble. */
  readonly zxidAfterProof?: string;
  readonly probe: string;
}

export function verifyTreeStep({ destination, route }: MoveArgs, facts: MoveFacts): Step {
  const follows = route.strategy === "live" || undefined;
  return verifyTree.step({
    host: facts.foldOn.server.name,
    proves: "the tree is whole on every server",
    args: {
      clientPort: destination.clientPort,
      servers: facts.reachableDestination,
      dataDir: destination.dataDir,
      dataLogDir: destination.dataLogDir,
      logFile: destination.managed?.digestLog,
      follows,
    },
    says: `prove: znodes, digest and zxid as computed on every server${follows ? "" : "; probe a write and its sync"}`,
  });
}

export const verifyTree = defineStep<Args, TreeVerification>({
  kind: "zk.prove",
  id: "prove",
  observe: runsOnce("proven", "not proven yet"),
  async apply(work) {
    const { world, args, result } = work;
    const { servers } = args;
    const expected = result(expectedTree);
    const trees = await compareTrees(work, expected).catch(async (error: unknown) => {
      if (!(error instanceof Refusal) || !(await haveClientsWritten(work, expected))) throw error;
      return compareTrees(work, { ...expected, hasChanged: true });
    });
    const compared = { servers: servers.map(({ name }) => name), trees, ...expected };
    if (args.follows) return { ...compared, probe: "no test write, since the servers follow the origin" };
    await probeWrite(endpointsOf(world, args));
    const zxid = await highestZxid(world, args);
    return {
      ...compared,
      zxidAfterProof: zxid === undefined ? undefined : showZxid(zxid),
      probe: `a write on ${servers[0]?.name} was seen on ${servers.length - 1} others`,
    };
  },
});

/** Servers that do not follow are open as soon as they start. Any client that knows their addresses may write at once. */
async function haveClientsWritten({ world, args }: Work<Args>, { zxid }: ExpectedTree): Promise<boolean> {
  const { dataDir, dataLogDir = dataDir, servers, follows } = args;
  if (follows) return false;
  const read = ({ name }: Server) => changesAfter(world.host(name), { dataDir, dataLogDir }, { zxid });
  return (await Promise.all(servers.map(read))).some((changes) => changes?.length);
}

/** @returns the names of the servers whose whole tree was compared */
async function compareTrees(work: Work<Args>, expected: Expected): Promise<readonly string[]> {
  const { world, args, result, say } = work;
  const { name: handedOver } = result(distribute);
  const files = { ...args, handedOver };
  const compared = await Promise.all(
    endpointsOf(world, args).map(async (server) => {
      const answer = await compareAnswer(server, expected);
      const tree = answer.isServing ? await compareLoaded(server.host, files, expected) : undefined;
      return { name: server.host.name, tree, problems: [...answer.problems, ...(tree ?? [])] };
    }),
  );
  const problems = compared.flatMap((one) => one.problems);
  if (problems.length > 0) throw new Refusal(problems);
  const told = compared.flatMap(({ name, tree }) => (tree ? [name] : []));
  if (told.length > 0) return told;
  if (expected.hasChanged) {
    say("clients have written already: the checksums of the files and the zxid are all that was compared");
    return [];
  }
  const served = await compareServed(world, args, expected);
  if (served.problems.length > 0) throw new Refusal(served.problems);
  if (served.isRead) return [served.leader];
  say(`${served.leader} cannot be joined: its zxid and its count of znodes are all that was compared`);
  return [];
}
