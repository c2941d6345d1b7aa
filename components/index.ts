/** The package's public API. */
import type { Host } from "../providers/arguments";

export { ZooKeeperMigration, type ZooKeeperMigrationArgs } from "./zookeeper-migration";
export { ConsumerRepoint, type ConsumerRepointArgs } from "../providers/consumer-repoint";
export { ZkDataMigration, type TimelineSpan, type ZkDataMigrationArgs } from "../providers/zk-data-migration";
export { ZooKeeperMonitoring, type ZooKeeperMonitoringArgs } from "../providers/zookeeper-monitoring";
export {
  ZooKeeperEnsemble,
  type EnsembleServer,
  type ZooKeeperEnsembleArgs,
} from "../providers/zookeeper-ensemble";
export type {
  ClickHouse,
  Command as UserCommand,
  Connection,
  ExistingEnsemble as ExistingInput,
  GenericConsumer,
  Host,
  Kafka,
  Pegasus,
} from "../providers/arguments";
export type { Consumer as ConsumerInput } from "../providers/inputs";

/** Hosts by their short name. */
export type Hosts = Readonly<Record<string, Host>>;
