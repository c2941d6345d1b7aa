/**
 * Copies the folded snapshot to every server of the destination. It is read once, rewritten for these servers on the
 * way, sealed with new checksums, and written to all of them at the same time. Each host reads back what it wrote.
 *
 * Servers that follow the origin live keep its sessions. These must last until the relay keeps them alive. The servers
 * also start in an epoch that the origin will not reach in the meantime, because a server refuses a client that has
 * seen a newer transaction than its own.
 */
import { Readable } from "node:stream";
import { Refusal } from "../../engine/errors";
import type { Observation, Step } from "../../engine/step";
import type { Work } from "../define-step";
import { defineStep } from "../define-step";
import type { HostAccess } from "../../transports/contract";
import { NO_LOG } from "../files/file-name";
import { refitSnapshot } from "../files/refit-snapshot";
import type { TreeSums } from "../files/replayed-tree";
import { epochOf } from "../files/zxid-order";
import { checkOwnClock } from "../live/check-live";
import { FIRST_SESSION_MS } from "../live/transaction";
import { compact } from "./compact";
import { follows, targetsOf, type MoveArgs, type MoveFacts } from "./move";
import { stage } from "./stage";
import { checkUnfit, kindsDeletedBy, limitsOfSide, type ServerLimits } from "./unfit";
import { writeToEach } from "./write-to-each";

interface Args extends ServerLimits {
  /** Servers that get the snapshot, and their folders. */
  readonly to: readonly string[];
  readonly dataDir: string;
  readonly dataLogDir: string;
  /** What the znode /zookeeper/config must say there. Undefined if that is not known. */
  readonly membership?: string;
  /** Whether these servers then follow the origin live. */
  readonly follows?: boolean;
}

export interface HandedOver extends TreeSums {
  /** File name of the snapshot. */
  readonly name: string;
  readonly sha256: string;
  readonly zxid: string;
  readonly dataBytes: number;
  readonly sessions: number;
  readonly ephemerals: number;
  /** What the origin's /zookeeper/config said. In a rollback it must say this again. */
  readonly membershipBefore?: string;
}

export function distributeStep(desired: MoveArgs, facts: MoveFacts): Step {
  const { destination, acceptDataLoss } = desired;
  const { dataDir, dataLogDir, membership } = destination;
  const to = targetsOf(facts);
  return distribute.step({
    host: facts.foldOn.server.name,
    args: {
      to,
      ...limitsOfSide(destination, acceptDataLoss),
      dataDir,
      dataLogDir,
      membership,
      follows: follows(desired),
    },
    says: `hand it to ${to.join(", ")}`,
  });
}

export const distribute = defineStep<Args, HandedOver>({
  kind: "zk.handOver",
  id: "hand over",
  observe: async (work) => (work.applied ? isHandedOver(work) : { done: false, found: "not handed over" }),
  async apply({ world, host, args, result, say }) {
    const { path } = result(compact);
    const refit = refitSnapshot(path, (await host.readStream(path)) as AsyncIterable<Buffer>, {
      asPersistent: args.acceptDataLoss ? kindsDeletedBy(args) : undefined,
      membership: args.membership,
      sessionMs: args.follows ? FIRST_SESSION_MS : undefined,
    });
    const zxid = BigInt(result(stage).lastZxid);
    const name = `snapshot.${zxid.toString(16)}`;
    const hosts = args.to.map((to) => world.host(to));
    const sha256 = await writeToEach(hosts, { folder: args.dataDir, name }, refit.bytes);
    if (args.follows) await beginEpoch(hosts, args.dataDir, epochOf(zxid) + EPOCHS_AHEAD);
    const { written, madePersistent, membershipBefore } = refit.result();
    const problems = [
      ...checkUnfit(args.to.join(","), args, written),
      ...(args.follows ? checkOwnClock(path, written) : []),
    ];
    if (problems.length > 0) throw new Refusal(problems);
    const { znodes, dataBytes, digest, aclDigest, sessions } = written;
    const ephemerals = written.ephemerals.count;
    const fate = args.follows ? "live on" : "end";
    say(`${znodes} znodes, ${dataBytes} bytes; ${ephemerals} ephemerals ${fate} with their sessions`);
    if (madePersistent > 0)
      say(`${madePersistent} container and TTL znodes were made persistent, as accepted`);
    const sums = { znodes, dataBytes, digest, aclDigest, sessions, ephemerals };
    return { name, sha256, zxid: zxid.toString(), ...sums, membershipBefore };
  },
});

/** Each election begins a new epoch. No ensemble has this many elections while another one follows it. */
const EPOCHS_AHEAD = 1000n;

/** A server takes its epoch from these files if they exist and are not behind its snapshot (`QuorumPeer`). */
async function beginEpoch(hosts: readonly HostAccess[], dataDir: string, epoch: bigint): Promise<void> {
  for (const name of ["acceptedEpoch", "currentEpoch"]) {
    await writeToEach(hosts, { folder: dataDir, name }, Readable.from([Buffer.from(String(epoch))]));
  }
}

/** Whether every server of the destination holds exactly one snapshot and no log. */
async function isHandedOver({ world, args }: Work<Args>): Promise<Observation<never>> {
  const { to, dataDir, dataLogDir } = args;
  const folders = [dataDir, dataDir === dataLogDir ? "/nonexistent" : dataLogDir];
  const counts = await Promise.all(
    to.map(async (name) => {
      const { stdout } = await world.host(name).script(COUNT_FILES, folders, { accept: "any" });
      return { name, count: Number(stdout.trim()) };
    }),
  );
  const wrong = counts.filter(({ count }) => count !== 1);
  const found = wrong.map(({ name, count }) => `${name}: ${count} files`).join(", ");
  return { done: wrong.length === 0, found: found || "one snapshot on every server" };
}

/**
 * $1 $2 folders. Counts snapshots and logs, whatever their names. The epoch files do not count, because their names
 * have no dot.
 */
const COUNT_FILES = `find "$1/version-2" "$2/version-2" -type f -name "[!.]*.*" ! -name ${NO_LOG} | wc -l`;
