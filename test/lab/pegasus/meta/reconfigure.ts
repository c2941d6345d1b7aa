/**
 * Changes a partition's members. The ballot grows by 1, and `last_drops` keeps the removed members (at most three, the
 * latest last). This function is pure. The caller checks who may ask for a change, and whether the level allows it.
 */
import type { ChangeType } from "../server/protocol";
import type { Node, PartitionRecord } from "../server/records";

export function reconfigurePartition(
  partition: PartitionRecord,
  type: ChangeType,
  node: Node,
): PartitionRecord {
  const others = partition.secondaries.filter(({ name }) => name !== node.name);
  const drops = partition.last_drops.filter(({ name }) => name !== node.name);
  const next = { ...partition, ballot: partition.ballot + 1 };
  switch (type) {
    case "ASSIGN_PRIMARY":
    case "UPGRADE_TO_PRIMARY":
      return { ...next, primary: node, secondaries: others, last_drops: drops };
    case "ADD_SECONDARY":
      return { ...next, secondaries: [...others, node], last_drops: drops };
    case "DOWNGRADE_TO_INACTIVE":
      return {
        ...next,
        primary: partition.primary?.name === node.name ? undefined : partition.primary,
        secondaries: others,
        last_drops: [...drops, node].slice(-3),
      };
  }
}
