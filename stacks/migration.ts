/** Creates the whole migration from the stack's configuration. */
import * as pulumi from "@pulumi/pulumi";
import type { ZooKeeperMigrationArgs } from "../components/zookeeper-migration";
import { ZooKeeperMigration } from "../components/zookeeper-migration";
import { loadValidConfiguration } from "./stack-configuration";

/** @throws RunError with all mistakes in the configuration */
export function createMigrationFromConfig(): ZooKeeperMigration {
  const { name, args } = loadValidConfiguration(pulumi.getProject());
  // The cast is safe because the schema has validated the arguments.
  return new ZooKeeperMigration(name, args as unknown as ZooKeeperMigrationArgs);
}
