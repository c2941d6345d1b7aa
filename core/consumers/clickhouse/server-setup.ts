/**
 * Reads how a ClickHouse server is set up, which works even if the server is down. A server may use several ZooKeeper
 * ensembles, a main one and auxiliary ones, and a migration concerns only some of them.
 */
import { namesEitherSide } from "../connections";
import type { HostContext } from "../driver";
import type { ClickHouseArgs } from "./args";
import { getLoadedConfig, readConfiguration, type Configuration } from "./configuration";
import type { ClickHouseServer } from "./query";
import { readVersion } from "./version";

export interface ServerSetup {
  readonly configuration: Configuration;
  /** The version of the running server or, if the server does not answer, of the installed binary. */
  readonly version?: string;
  /** ClickHouse's names for the ensembles whose nodes name the source or the target. */
  readonly moving: readonly string[];
  /** ClickHouse's names for all other ensembles. */
  readonly staying: readonly string[];
}

export async function readServerSetup(
  server: ClickHouseServer,
  context: Omit<HostContext<ClickHouseArgs>, "host" | "facts">,
): Promise<ServerSetup> {
  const [configuration, version] = await Promise.all([
    readConfiguration({ ...context, host: server.host }),
    readVersion(server),
  ]);
  return { configuration, version, ...splitMovingAndStayingEnsembles(configuration) };
}

/** Both lists are empty if the server has not reported the configuration that it has loaded. */
export function splitMovingAndStayingEnsembles(
  configuration: Configuration,
): Pick<ServerSetup, "moving" | "staying"> {
  const moving: string[] = [];
  const staying: string[] = [];
  for (const [name, nodes] of getLoadedConfig(configuration)?.ensembles ?? []) {
    if (namesEitherSide(configuration.classifyNodes(nodes))) moving.push(name);
    else staying.push(name);
  }
  return { moving, staying };
}
