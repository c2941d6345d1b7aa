/**
 * Entries of zoo.cfg that an argument sets. Plans and steps read only the argument. If `zooCfg` set such an entry too,
 * they would look for data or for a server in the wrong place.
 */

/** The argument that sets the entry, or undefined for an entry that the user may set in `zooCfg`. */
export function findArgumentForKey(key: string): string | undefined {
  return /^server\.\d+$/.test(key) ? "hosts" : ARGUMENT_BY_KEY.get(key);
}

const ARGUMENT_BY_KEY: ReadonlyMap<string, string> = new Map(
  Object.entries({
    tickTime: "tickTime",
    initLimit: "initLimit",
    syncLimit: "syncLimit",
    clientPort: "clientPort",
    dataDir: "dataDir",
    dataLogDir: "dataLogDir",
    "metricsProvider.className": "metrics",
    "metricsProvider.exporter": "metrics",
    "metricsProvider.httpPort": "metrics.port",
    "metricsProvider.exportJvmInfo": "metrics.exportJvmInfo",
  }),
);
