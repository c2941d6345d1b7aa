"""Moves ZooKeeper to new hosts. The hosts, and how to log in, are in the stack's configuration."""

import pulumi
import pulumi_zookeeper as zookeeper

config = pulumi.Config()
target = config.require_object("target")
migration = zookeeper.ZooKeeperMigration(
    "zookeeper",
    source=config.require_object("source"),
    target=zookeeper.EnsembleArgs(
        hosts=target["hosts"],
        distribution=zookeeper.EnsembleDistributionArgs(**target["distribution"]),
        version=target.get("version"),
        jvm=target.get("jvm"),
    ),
    consumers=config.get_object("consumers"),
    active=config.get("active"),
    finalized=config.get_bool("finalized"),
)
pulumi.export("connectString", migration.connect_string)
pulumi.export("activeSide", migration.active_side)
pulumi.export("onDestroy", migration.on_destroy)
pulumi.export("report", migration.report)
