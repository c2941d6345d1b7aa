/**
 * Copies the compacted snapshot to every destination server. The snapshot is read once, adapted to the destination,
 * given new checksums, and written to all servers concurrently. Each host reads back what it wrote.
 *
 * In a live move the sessions are kept, with timeouts that last until the relay keeps them alive. The servers also
 * start in an epoch that `from` will not reach in the meantime, because a server refuses a client that has seen a newer
 * zxid than its own.
 */
import { Readable } from "node:stream";
import { z } from "zod";
import { Refusal } from "../../../engine/errors";
import type { Observation, Step } from "../../../engine/step";
import type { Host } from "../../../host/contract";
import { defineMoveStep, zxidParam } from "../definition/define-step";
import type { Ensemble } from "../../server/ensemble";
import { refitSnapshot } from "../../protocol/files/refit-snapshot";
import { epochOf } from "../../protocol/files/zxid-order";
import { hasExpiring } from "../../protocol/files/tree-summary";
import { extendTimeout, FIRST_SESSION_MS } from "../../protocol/timeouts";
import { compact } from "./compact";
import { follows, hostsOf, stagingOf, type MoveArgs, type MoveFacts } from "../definition/move";
import { compactedPath } from "./offline-start";
import { fileNameParam, limitsParam, namesParam, treeSums } from "../definition/params";
import { stage } from "./stage";
import { checkUnfit, kindsDeletedBy, limitsOf, checkAddressAcls } from "./unfit";
import { writeToEach } from "../../server/data/write-to-each";
import { metered } from "../../../engine/progress";
import { defineScript } from "../../../host/script";

export function distributeStep(
  move: MoveArgs,
  { compactOn, reachableTo: servers, membership }: MoveFacts,
): Step {
  const limits = limitsOf(move.to, move.acceptDataLoss);
  return distribute.step(move, {
    host: compactOn,
    params: { servers, limits, membership, follows: follows(move) },
  });
}

export const distribute = defineMoveStep({
  kind: "zk.distribute",
  id: "distribute",
  role: "copy",
  params: z.object({
    servers: namesParam,
    limits: limitsParam,
    /**
     * See {@link MoveFacts.membership}. The value is only stored in a znode. The target's membership comes from the
     * arguments instead.
     */
    membership: z.string().optional(),
    follows: z.boolean(),
  }),
  result: treeSums.extend({
    /** The snapshot's file name. */
    name: fileNameParam,
    sha256: z.string(),
    zxid: zxidParam,
    dataBytes: z.number(),
    sessions: z.number(),
    ephemerals: z.number(),
    /** Whether the tree has container or TTL znodes. */
    hasExpiring: z.literal(true).optional(),
    /** The previous content of /zookeeper/config, which a rollback restores. */
    membershipBefore: z.string().optional(),
  }),
  describe: ({ params }) => ({ action: `distribute it to ${params.servers.join(", ")}` }),
  observe: async ({ applied, to, params }) =>
    applied ? isDistributed(to.only(params.servers)) : { done: false, found: "not distributed" },
  async apply(context) {
    const { to, params, result, say } = context;
    const { limits } = params;
    const { host, folder } = stagingOf(context);
    const path = compactedPath(folder, result(compact).name);
    const [bytes, size] = await Promise.all([host.readStream(path), host.run(["stat", "-c", "%s", path])]);
    const file = { name: result(compact).name, total: Number(size.stdout) };
    const refit = refitSnapshot(path, metered(bytes as AsyncIterable<Buffer>, file, say), {
      asPersistent: limits.acceptDataLoss ? kindsDeletedBy(limits) : undefined,
      membership: to.side === "target" ? to.membership : params.membership,
      mapSessionTimeout: params.follows ? (ms) => extendTimeout(ms, FIRST_SESSION_MS) : undefined,
    });
    const zxid = BigInt(result(stage).lastZxid);
    const name = `snapshot.${zxid.toString(16)}`;
    const hosts = hostsOf(to, params.servers);
    const sha256 = await writeToEach(hosts, { folder: to.dataDir, name }, refit.bytes);
    if (params.follows) await beginEpoch(hosts, to.dataDir, epochOf(zxid) + EPOCHS_AHEAD);
    const { written, madePersistent, membershipBefore } = refit.result();
    const problems = [
      ...checkUnfit(params.servers.join(","), limits, written),
      ...(params.follows && to.mayForward && to.side === "target" ? checkAddressAcls(path, written) : []),
    ];
    if (problems.length > 0) throw new Refusal(problems);
    const { znodes, dataBytes, digest, aclDigest, sessions } = written;
    const ephemerals = written.ephemerals.count;
    const fate = params.follows ? "live on" : "end";
    say(`${znodes} znodes, ${dataBytes} bytes; ${ephemerals} ephemerals ${fate} with their sessions`);
    if (madePersistent > 0)
      say(`${madePersistent} container and TTL znodes were made persistent, as accepted`);
    const sums = { znodes, dataBytes, digest, aclDigest, sessions, ephemerals };
    return {
      name,
      sha256,
      zxid: zxid.toString(),
      ...sums,
      hasExpiring: hasExpiring(written) || undefined,
      membershipBefore,
    };
  },
});

/** Each election begins a new epoch, and no ensemble holds this many elections while it is being replicated. */
const EPOCHS_AHEAD = 1000n;

/** Writes the epoch files, from which a server takes its epoch unless they are behind its snapshot (`QuorumPeer`). */
async function beginEpoch(hosts: readonly Host[], dataDir: string, epoch: bigint): Promise<void> {
  for (const name of ["acceptedEpoch", "currentEpoch"]) {
    await writeToEach(hosts, { folder: dataDir, name }, Readable.from([Buffer.from(String(epoch))]));
  }
}

/** Checks that every server holds exactly one snapshot and no log. */
async function isDistributed({ servers, dataDir, dataLogDir }: Ensemble): Promise<Observation<never>> {
  const folders = [...new Set([dataDir, dataLogDir])];
  const counts = await Promise.all(
    servers.map(async ({ name, host }) => {
      const count = await host.query(countDataFilesScript, { args: folders }, { accept: "any" });
      return { name, count };
    }),
  );
  const wrong = counts.filter(({ count }) => count !== 1);
  const found = wrong.map(({ name, count }) => `${name}: ${count} files`).join(", ");
  return { done: wrong.length === 0, found: found || "one snapshot on every server" };
}

export const countDataFilesScript = defineScript<{ args: string[] }>(
  __dirname,
  "scripts/count-data-files.sh",
).returning(({ stdout }) => Number(stdout.trim()));
