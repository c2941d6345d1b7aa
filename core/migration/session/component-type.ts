/** The type of the component `ZooKeeperMigration`. It is a part of its resources' URNs, and so of the owners in a journal. */

/** As in `cli/plugin/schema.json`. */
export const COMPONENT_TYPE = "zookeeper:index:ZooKeeperMigration";
