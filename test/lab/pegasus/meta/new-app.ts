/**
 * Builds the record of a new table, for `create` and for the first start on an empty root. Its partitions have no
 * replicas and ballot 0.
 */
import type { AppRecord, PartitionRecord } from "../server/records";

export interface NewApp {
  readonly name: string;
  readonly partitions: number;
  readonly replicas: number;
  /** The value of `init_partition_count`, which is -1 for the default tables of a first start. */
  readonly initPartitions: number;
  readonly envs?: Readonly<Record<string, string>>;
}

export function buildNewApp(id: number, { name, partitions, replicas, initPartitions, envs = {} }: NewApp) {
  const record: AppRecord = {
    status: "AVAILABLE",
    app_type: "pegasus",
    app_name: name,
    app_id: id,
    partition_count: partitions,
    max_replica_count: replicas,
    expire_second: 0,
    create_second: Math.floor(Date.now() / 1000),
    drop_second: 0,
    duplicating: false,
    init_partition_count: initPartitions,
    envs,
  };
  const buildEmptyPartition = (index: number): PartitionRecord => ({
    pid: `${id}.${index}`,
    ballot: 0,
    max_replica_count: replicas,
    primary: undefined,
    secondaries: [],
    last_drops: [],
    last_committed_decree: 0,
  });
  return {
    ...record,
    partitions: Array.from({ length: partitions }, (_, index) => buildEmptyPartition(index)),
  };
}
