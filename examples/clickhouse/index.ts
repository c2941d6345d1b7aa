/** The published procedure for ClickHouse: pause the writers, copy the snapshot and the logs, and edit metrika.xml. */
import * as pulumi from "@pulumi/pulumi";
import { ConsumerRepoint, ZkDataMigration, ZooKeeperEnsemble } from "pulumi-zookeeper";

const sha512 = new pulumi.Config().require("sha512");

/** Each name is one that `ssh NAME` logs in to as root, with ~/.ssh/config and known_hosts. */
const hosts = (...names: string[]) =>
  Object.fromEntries(names.map((host) => [host, { connection: { host } }]));

const ensemble = new ZooKeeperEnsemble("new", {
  hosts: hosts("zk-new1", "zk-new2", "zk-new3"),
  distribution: { path: "apache-zookeeper-3.7.1-bin.tar.gz", sha512 },
  logDir: "/alidata1/log/zookeeper",
  service: "zkServer",
});

const migration = new ZkDataMigration("data", {
  source: {
    hosts: hosts("zk-old1", "zk-old2", "zk-old3"),
    start: "/opt/zookeeper/bin/zkServer.sh start",
    stop: "/opt/zookeeper/bin/zkServer.sh stop",
  },
  target: ensemble,
  strategy: "snapshot", // the default replicates live, and pauses writes for much less time
  consumers: {
    events: {
      kind: "clickhouse",
      hosts: hosts("ck1", "ck2"),
      writers: {
        pause: [{ run: "systemctl stop datax", on: "ck1" }],
        resume: [{ run: "systemctl start datax", on: "ck1" }],
      },
    },
  },
  active: "target", // "source" rolls back
  finalized: false, // true closes the rollback for good
});

new ConsumerRepoint("events", { migration, consumer: "events" });

export const connectString = ensemble.connectString;
export const activeSide = migration.activeSide;
export const onDestroy = migration.onDestroy; // shown in the preview of pulumi destroy
