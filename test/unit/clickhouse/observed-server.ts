/** Builds the facts of a ClickHouse server without observing one, for the tests of plans and estimates. */
import type { Configuration } from "../../../core/consumers/clickhouse/configuration";
import type { ReachedServer } from "../../../core/consumers/clickhouse/facts";

const EMPTY_CONFIGURATION: Configuration = {
  loadedConfig: {
    state: "known",
    config: { ensembles: new Map(), roots: new Map(), files: [], readsZnodes: false },
  },
  files: [],
  filesToEdit: [],
  classifyNodes: () => ({ isFrom: false, isTo: false }),
};

/** By default, neither the server's version nor its tables are known. */
export function buildObservedServer(name: string, facts: Partial<ReachedServer> = {}): ReachedServer {
  return {
    kind: "reached",
    name,
    configuration: EMPTY_CONFIGURATION,
    moving: [],
    staying: [],
    replaceProblemsByPath: new Map(),
    answers: { kind: "paths unknown" },
    ...facts,
  };
}
