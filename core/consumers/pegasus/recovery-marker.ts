/**
 * The name of a znode that this tool creates below the root of a Pegasus cluster during a _recovery_, in which Pegasus
 * rebuilds its metadata from the replica servers. Pegasus ignores the znode.
 *
 * It exists from the moment the root is emptied until the tables' settings ("envs") are restored. While it exists, the
 * tables below the root have their replicas' stale envs instead of the user's, whatever the journal says.
 */
export const RECOVERY_MARKER = "pulumi-zookeeper-recovering";
