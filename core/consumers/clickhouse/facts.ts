/**
 * What `observe.ts` finds out about a ClickHouse cluster before a move or a repointing is planned. `check.ts` judges these facts,
 * and the planners get a summary of them (`server-facts.ts`).
 *
 * Each server is observed in two parts. Its files and its version are read from its host, which works even if ClickHouse is down.
 * Then ClickHouse is queried, for as much as the plan needs ({@link Answers}).
 */
import type { Problem } from "../../engine/errors";
import type { ConsumerMove } from "../driver";
import type { ClickHouseArgs } from "./args";
import type { ReplicaFacts } from "./health";
import type { Impact } from "./impact";
import type { Preflight } from "./observe-preflight";
import type { QueryProblem } from "./query-failure";
import type { ServerSetup } from "./server-setup";
import type { UndeclaredReplica } from "./undeclared-replicas";

/** What the checks, the planners and the preview work with. */
export type Move = ConsumerMove<ClickHouseArgs, ClickHouseFacts>;

export interface ClickHouseFacts {
  readonly servers: readonly ObservedServer[];
  /** Replicas on hosts that the consumer does not list. @default none */
  readonly undeclared?: readonly UndeclaredReplica[];
  /** False if waiting cannot make the cluster healthy, for example after a rejected password. @default true */
  readonly mayRecover?: boolean;
}

export type ObservedServer = UnreachableServer | ReachedServer;

/** A server whose host could not be read. */
export interface UnreachableServer {
  readonly kind: "unreachable";
  readonly name: string;
  readonly reason: string;
}

/** A server whose host was read. {@link ServerSetup} has its configuration and its version. */
export interface ReachedServer extends ServerSetup {
  readonly kind: "reached";
  readonly name: string;
  /** For each file to edit, what prevents replacing that file on its file system, such as missing write access. */
  readonly replaceProblemsByPath: ReadonlyMap<string, readonly Problem[]>;
  readonly answers: Answers;
}

/** What ClickHouse has answered. Only the replicated tables on the ensembles that move are included. */
export type Answers = AnswersBeforeMove | AnswersBeforeRepointing;

type AnswersBeforeMove =
  /** The usual case: the state of the tables, and all that the preflight checks and the preview need. */
  | {
      readonly kind: "preflight";
      readonly tables: readonly ReplicaFacts[];
      readonly preflight: Preflight;
      /** How the pause will affect clients. Undefined for a version that does not retry inserts. */
      readonly impact: Impact | undefined;
    }
  /**
   * The consumer still awaits its repointing after an earlier move, as when a migration is rolled back halfway. The cluster is
   * not in its normal state then, so it gets no preflight.
   */
  | { readonly kind: "tables"; readonly tables: readonly ReplicaFacts[] }
  | { readonly kind: "query failed"; readonly problem: QueryProblem };

/** Writers may be paused by now, so a server is asked only for its tables' paths in ZooKeeper, which show its shard. */
type AnswersBeforeRepointing =
  | { readonly kind: "paths"; readonly tablePaths: readonly string[] }
  /** The query has failed, which does not prevent a repointing. */
  | { readonly kind: "paths unknown" };

/** @returns undefined unless the server was asked for the state of its tables, and has answered */
export function getTables(server: ObservedServer): readonly ReplicaFacts[] | undefined {
  if (server.kind === "unreachable") return undefined;
  return "tables" in server.answers ? server.answers.tables : undefined;
}
