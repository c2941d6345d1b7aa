/** Builds the context for running one Pegasus step in a test, from the step's params and the consumer's arguments. */
import { consumerHandlers } from "../../../core/consumers/drivers";
import { pegasusSchema, type PegasusArgs } from "../../../core/consumers/pegasus/args";
import { readHostNames } from "../../../core/consumers/pegasus/server-names";
import type { ActiveSide } from "../../../core/engine/operation";
import type { JsonObject } from "../../../core/engine/step";
import type { Ensemble } from "../../../core/zookeeper/server/ensemble";
import { createTestContext, fakeEnsemble, type FakeRuntime } from "../runtime";
import { CONFIG_PATH } from "./fake-meta";

export const handlers = consumerHandlers;

export const RECORD = { primary: "pg-meta1", level: "steady", root: "/p", nodes: [], apps: [] };
export const LEASE = {
  fd_lease_seconds: 9,
  fd_grace_seconds: 22,
  fd_beacon_interval_seconds: 3,
  fd_check_interval_seconds: 2,
};

export function buildPegasusArgs(metas: readonly string[], more: object = {}): PegasusArgs {
  return pegasusSchema.parse({
    kind: "pegasus",
    metas: Object.fromEntries(metas.map((host) => [host, { connection: { host } }])),
    configPath: CONFIG_PATH,
    ...{ start: "start-meta", stop: "stop-meta", shell: "run.sh shell", method: "copy" },
    ...more,
  });
}

export interface StepOptions {
  /** The host on which the step runs. @default the first meta */
  readonly host?: string;
  readonly params?: JsonObject;
  /**
   * Overrides of the consumer's arguments. By default, the metas are the runtime's hosts with `meta` in their names.
   */
  readonly args?: object;
  /** The connect strings of the source and the target. */
  readonly source?: string;
  readonly target?: string;
}

export function createPegasusStepContext(runtime: FakeRuntime, kind: string, options: StepOptions = {}) {
  const { params, args, source = "10.0.0.1:2181", target = "10.0.1.1:2181" } = options;
  const consumer = buildPegasusArgs(
    runtime.hostNames.filter((name) => name.includes("meta")),
    args,
  );
  const { host = Object.keys(consumer.metas)[0] ?? "" } = options;
  for (const meta of runtime.hosts.values()) meta.on(readHostNames, () => [meta.name]);
  runtime.withArguments({
    consumer: () => consumer,
    ensemble: (side) => fakeEnsembleFromConnectString(side, { source, target }[side]),
  });
  const step = {
    id: kind,
    host,
    kind,
    params: { consumer: "pegasus", to: "target", ...params },
    description: kind,
  };
  return createTestContext(step, runtime);
}

/** Builds an ensemble from a connect string, using each server's address as its host name. */
export function fakeEnsembleFromConnectString(side: ActiveSide, connectString: string): Ensemble {
  const servers = connectString.split(",").map((server) => server.split(":"));
  return fakeEnsemble(
    side,
    servers.map(([name = ""]) => name),
    { clientPort: Number(servers[0]?.[1]) },
  );
}
