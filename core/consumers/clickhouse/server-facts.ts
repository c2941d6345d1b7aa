/**
 * Summarizes what is known about each ClickHouse server, for the planners and the preview. Pure.
 *
 * A plan must be possible however little is known: a server may be down, and an offline plan contacts no host at all. The planners
 * do not care why a fact is unknown, so here such a fact is simply absent.
 */
import { listHostNames } from "../../arguments/hosts";
import { getTables, type Move, type ObservedServer } from "./facts";
import type { ReplicaFacts } from "./health";
import type { Impact } from "./impact";
import type { ServerSetup } from "./server-setup";

/** {@link ServerSetup} has the server's configuration and its version. */
export interface ServerFacts extends Partial<ServerSetup> {
  readonly name: string;
  /** The state of its replicated tables. */
  readonly tables?: readonly ReplicaFacts[];
  /** The paths of those tables in ZooKeeper, which show the server's shard. */
  readonly tablePaths?: readonly string[];
  /** How the pause will affect its clients. */
  readonly impact?: Impact;
}

export function listServerFacts({ consumer, facts, earlierFacts }: Move): readonly ServerFacts[] {
  if (facts) return facts.servers.map(summarize);
  // The preview plans the rollback offline, with the facts from before the migration. The tables' state will have changed by then.
  if (earlierFacts)
    return earlierFacts.servers.map((server) => ({ ...summarize(server), tables: undefined }));
  return listHostNames(consumer.hosts).map((name) => ({ name }));
}

function summarize(server: ObservedServer): ServerFacts {
  if (server.kind === "unreachable") return { name: server.name };
  const { name, configuration, version, moving, staying, answers } = server;
  const tables = getTables(server);
  const tablePaths = answers.kind === "paths" ? answers.tablePaths : tables?.map(({ path }) => path);
  const impact = answers.kind === "preflight" ? answers.impact : undefined;
  return { name, configuration, version, moving, staying, tables, tablePaths, impact };
}
