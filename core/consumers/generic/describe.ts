/** Writes what the preview says that the clients of a generic or Kafka consumer will notice. Pure. */
import { formatHostList } from "../../engine/errors";
import { groupBy } from "../../engine/group-by";
import type { ConsumerDescription } from "../driver";
import { describeBatches } from "./batches";
import { listRollingRestartRisks } from "./check";
import { chooseTreatment, type ProgramMove } from "./treatment";

export function describeImpact(move: ProgramMove): ConsumerDescription {
  const treatment = chooseTreatment(move);
  if (treatment === "stopped") return { impact: ["stopped on all hosts while writes are paused"] };
  const isRolling = treatment === "forwarded";
  const state = isRolling ? "is forwarded" : "without ZooKeeper";
  return { impact: [`${state} until it is restarted, ${describeBatches(move.consumer, { isRolling })}`] };
}

/** Returns one warning for each kind of outage that the restarts will cause. */
export function describeRestartOutages(move: ProgramMove): string[] {
  return groupBy(listRollingRestartRisks(move), ({ outage }) => outage).map((risks) => {
    const hosts = formatHostList(risks.map(({ host }) => host));
    return `${hosts}: during each restart, ${risks[0].outage}`;
  });
}
