/**
 * What is known about a ClickHouse cluster when a move or a repointing is planned. `observe.ts` gathers these facts,
 * `check.ts` judges them, and `plan.ts` plans with them.
 *
 * How much is known about a server depends on the situation, and a fact that is unknown is absent. In an offline plan, which
 * contacts no host, a server has only its `name`. If its host cannot be read, it also has `unreachable`. Every other server has
 * {@link ServerSetup} and {@link FileFacts}, and the following:
 *
 * | situation                                                      | facts                                         |
 * | -------------------------------------------------------------- | --------------------------------------------- |
 * | before a repointing                                            | `tablePaths`, if ClickHouse answers           |
 * | before a move, if ClickHouse cannot be queried                 | `queryProblem`                                |
 * | before a move, if no repointing has followed the previous move | {@link TableFacts}                            |
 * | before any other move                                          | {@link TableFacts} and {@link PreflightFacts} |
 */
import type { Problem } from "../../engine/errors";
import { findReplicaProblems, type ReplicaFacts } from "./health";
import type { Impact } from "./impact";
import type { Preflight } from "./observe-preflight";
import type { QueryProblem } from "./query-failure";
import type { ServerSetup } from "./server-setup";
import type { UndeclaredReplica } from "./undeclared-replicas";

export interface ClickHouseFacts {
  readonly servers: readonly ReplicaServerFacts[];
  /** Replicas on hosts that are not declared. */
  readonly undeclared?: readonly UndeclaredReplica[];
  /** False if waiting cannot make the cluster healthy, for example after a rejected password. */
  readonly mayRecover?: boolean;
}

export interface ReplicaServerFacts extends Partial<ServerSetup & FileFacts & TableFacts & PreflightFacts> {
  readonly name: string;
  /** Why the host could not be read. */
  readonly unreachable?: string;
  /** Why ClickHouse could not be queried. */
  readonly queryProblem?: QueryProblem;
}

interface FileFacts {
  /** For each file to edit, what prevents replacing that file on its file system, such as missing write access. */
  readonly replaceProblemsByPath: ReadonlyMap<string, readonly Problem[]>;
}

export interface TableFacts {
  /** The replicated tables on the ensembles that move. */
  readonly replicas: readonly ReplicaFacts[];
  /** The ZooKeeper paths of those tables, which show the server's shard. */
  readonly tablePaths: readonly string[];
}

export interface PreflightFacts {
  readonly preflight: Preflight;
  /** How the pause will affect clients. Undefined for a version that does not retry inserts. */
  readonly impact: Impact | undefined;
}

/** Whether the server has answered, and none of its replicated tables has a problem. */
export function isServerHealthy({ replicas }: ReplicaServerFacts): boolean {
  return replicas !== undefined && findReplicaProblems(replicas).length === 0;
}
