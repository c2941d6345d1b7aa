/**
 * Produces the seed, which is the one snapshot that a move gives the destination. It is merged from the donor's
 * snapshot and transaction logs, so no ZooKeeper server ever replays the donor's logs for us. `merge-bases.ts` does the
 * merging, and streams its output to a _sink_.
 *
 * This file has the two uses of that stream: a move writes it to the destination servers, and a trial discards it.
 */
import { requireNoProblems } from "../../../engine/errors";
import { runTrial } from "../../../engine/observation";
import { drainGenerator } from "../../protocol/files/drain";
import type { Server } from "../../server/ensemble";
import { distributeSnapshot, type Distributed, type Distribution, type SnapshotSource } from "./distribute";
import { mergeOntoFirstUsableBase, type DonorPosition, type SnapshotSink } from "./merge-bases";
import type { MergeOptions } from "./read-donor-logs";
import { checkTreeLoadable, listKindsMadePersistent } from "./server-limits";

/** The snapshot that the servers have received, and where it ends in the donor's history. */
export type Seeded = Distributed & DonorPosition;

type Destination = Pick<Distribution["params"], "servers" | "limits">;

/**
 * Writes the seed to every destination server. The donor need not serve. If this fails, no server keeps a part of the
 * snapshot.
 * @throws Refusal if the donor's files do not yield the exact tree, or if the destination could not load the tree
 */
export function mergeAndDistribute(
  donor: Server,
  distribution: Distribution,
  options: MergeOptions = {},
): Promise<Seeded> {
  const request = { donor, options, log: distribution.log };
  return mergeOntoFirstUsableBase(request, (snapshot) => distributeSnapshot(distribution, snapshot));
}

/**
 * Merges the donor's files as a move would, and discards the result.
 * @param destination the servers that would have to load the tree. @default only the files are checked
 * @throws Refusal if the files do not yield the exact tree, or if those servers could not load it
 */
export async function tryMerge(donor: Server, destination?: Destination): Promise<void> {
  const silentRequest = { donor, options: {}, log: () => undefined };
  const sink: SnapshotSink<unknown> = destination
    ? (snapshot) => requireLoadable(snapshot, destination)
    : discardSnapshot;
  await runTrial(() => mergeOntoFirstUsableBase(silentRequest, sink));
}

async function discardSnapshot(snapshot: SnapshotSource): Promise<void> {
  await drainGenerator(snapshot.open({ asPersistent: undefined }).bytes);
}

/** Adapts the snapshot to the destination, and discards it. @throws Refusal if those servers could not load its tree */
async function requireLoadable(snapshot: SnapshotSource, { servers, limits }: Destination): Promise<void> {
  const stream = snapshot.open({ asPersistent: listKindsMadePersistent(limits) });
  await drainGenerator(stream.bytes);
  requireNoProblems(checkTreeLoadable(servers.join(","), limits, stream.result().written));
}
