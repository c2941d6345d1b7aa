/** Set in the global object of the plugin's process. */
export const PLUGIN_MARKER = Symbol.for("pulumi-zookeeper.plugin");
