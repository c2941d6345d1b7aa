/**
 * Brings partitions back to their full number of replicas, with one proposal at a time for each partition.
 *
 * Dead members are removed first, then a primary is assigned, then secondaries are added. The meta only proposes a
 * change; the replica server applies it and reports back with `update-config`. If a replica server cannot act, because
 * its lease had not expired when the metadata was rebuilt, it ignores proposals forever, like the real server.
 */
import { type ChangeType, callServer } from "../server/protocol";
import type { Log } from "../server/log";
import { type Node, type PartitionRecord, listPartitionMembers } from "../server/records";
import type { MetaState } from "./state";

export interface Proposal {
  readonly type: ChangeType;
  /** The replica server that receives the proposal and applies it. */
  readonly target: Node;
  /** The replica server that is added or removed, or becomes primary. */
  readonly node: Node;
}

/**
 * Returns the next change that a partition needs, or undefined if the partition is complete or cannot be repaired now.
 */
export function chooseProposal(partition: PartitionRecord, state: MetaState): Proposal | undefined {
  const { primary, secondaries } = partition;
  if (primary === undefined) {
    const successor = secondaries.find((node) => state.isAlive(node));
    if (successor !== undefined) return { type: "UPGRADE_TO_PRIMARY", target: successor, node: successor };
    const first = chooseFirstPrimary(partition, state);
    return first && { type: "ASSIGN_PRIMARY", target: first, node: first };
  }
  const dead = secondaries.find((node) => !state.isAlive(node));
  if (dead !== undefined) return { type: "DOWNGRADE_TO_INACTIVE", target: primary, node: dead };
  if (listPartitionMembers(partition).length >= partition.max_replica_count) return undefined;
  const node = chooseNewSecondary(partition, state);
  return node && { type: "ADD_SECONDARY", target: primary, node };
}

/** Sends a proposal. The answer does not matter, because the next round looks at the partition again. */
export async function sendProposal(
  proposal: Proposal,
  partition: PartitionRecord,
  state: MetaState,
  log: Log,
): Promise<void> {
  const app = state.apps.get(Number(partition.pid.split(".")[0]));
  if (app === undefined) return;
  const { partitions: _, ...record } = app;
  const { type, target, node } = proposal;
  log.info(
    "send_proposal()",
    `send proposal ${type} of gpid(${partition.pid}) to ${target.name}, node(${node.name})`,
  );
  await callServer(target.name, "proposal", { type, node, app: record, config: partition });
}

/**
 * For a new partition, picks the replica server with the fewest primaries. Otherwise picks the most recently dropped
 * member, but only if the last two dropped members are both alive, because either may have the latest writes.
 */
function chooseFirstPrimary(partition: PartitionRecord, state: MetaState): Node | undefined {
  if (partition.last_drops.length > 0) {
    const lastTwo = partition.last_drops.slice(-2);
    return lastTwo.every((node) => state.isAlive(node)) ? lastTwo.at(-1) : undefined;
  }
  return findLeastLoadedNode(
    state.nodes.filter(({ alive }) => alive),
    (node) => state.countNodeReplicas(node).primaries,
  );
}

function chooseNewSecondary(partition: PartitionRecord, state: MetaState): Node | undefined {
  const members = new Set(listPartitionMembers(partition).map(({ name }) => name));
  const known = [...partition.last_drops]
    .reverse()
    .find((node) => state.isAlive(node) && !members.has(node.name));
  const free = state.nodes.filter(({ alive, name }) => alive && !members.has(name));
  return known ?? findLeastLoadedNode(free, (node) => state.countNodeReplicas(node).total);
}

function findLeastLoadedNode(nodes: readonly Node[], load: (node: Node) => number): Node | undefined {
  const [first] = nodes.map((node) => ({ node, load: load(node) })).sort((a, b) => a.load - b.load);
  return first && { name: first.node.name, ip: first.node.ip };
}
