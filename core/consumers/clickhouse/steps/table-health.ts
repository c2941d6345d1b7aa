/**
 * Observes whether the replicated tables of a ClickHouse server are writable, and waits until they are. Several steps use this.
 *
 * After every new ZooKeeper session, ClickHouse *activates* its tables one by one, and each table is read-only until its turn.
 * With thousands of tables that takes minutes. So the wait has no fixed length, and gives up only when the progress stalls.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { z } from "zod";
import { MigrationError } from "../../../engine/errors";
import type { Writable } from "../../../engine/timeline";
import { Deadline } from "../../../host/deadline";
import type { ConsumerStepContext } from "../../define-step";
import { isHostDownError } from "../../down-hosts";
import type { ClickHouseArgs } from "../args";
import {
  findReplicaProblems,
  hasProblem,
  ignoreInactiveReplicas,
  readLocalReplicaStates,
  readReplicas,
  type HealthProblem,
} from "../health";
import { toClickHouseServer } from "../server";

const STALL_TIMEOUT_MS = 120_000;
/** A few tables are writable within moments, whereas frequent queries would slow down the activation of thousands. */
const POLL_INTERVAL_MS = { first: 40, longest: 200 };

/** A server may use further ZooKeeper ensembles, which do not move. A step names them in `staying`, and their tables are ignored. */
export const ignoredEnsemblesParams = z.object({ staying: z.array(z.string()).readonly().optional() });

export type HealthContext = ConsumerStepContext<ClickHouseArgs, z.output<typeof ignoredEnsemblesParams>>;

export type TableHealth = TableState & {
  /** What was found, for messages. */
  readonly found: string;
  /** For the timeline: when a table was last seen unwritable (`blockedAt`), and when all were seen writable (`writableAt`). */
  readonly times: Writable;
};

type TableState =
  | { readonly state: "writable" }
  /** Each table must pass two checks. `pendingChecks` counts those that have yet to pass, and falls as the server recovers. */
  | { readonly state: "activating"; readonly pendingChecks: number }
  | { readonly state: "no answer" }
  | { readonly state: "host down" };

/** Looks at the tables once. A failed query is returned as a state. */
export async function observeTables(context: HealthContext): Promise<TableHealth> {
  const askedAt = new Date().toISOString();
  try {
    return await checkTables(context, askedAt);
  } catch (error) {
    if (!(error instanceof MigrationError)) throw error;
    const state = isHostDownError(error, context.host) ? "host down" : "no answer";
    return { state, found: error.text, times: { blockedAt: askedAt } };
  }
}

async function checkTables(context: HealthContext, askedAt: string): Promise<TableHealth> {
  const { staying } = context.params;
  const server = toClickHouseServer(context);

  // The first check reads only the server's own state. While it fails, the second check is still pending for every table.
  const tables = await readLocalReplicaStates(server, staying);
  const blocked = tables.filter(hasProblem);
  if (blocked.length > 0)
    return toActivating(findReplicaProblems(blocked), blocked.length + tables.length, askedAt);

  // The second check makes ClickHouse ask ZooKeeper, because the server may not have noticed yet that its session is gone. Asking
  // earlier would slow down the activation. Inactive replicas on other servers are ignored, so that a server that is down does not
  // keep the writers paused.
  const replicas = await readReplicas(server, staying);
  const unhealthy = replicas.map(ignoreInactiveReplicas).filter(hasProblem);
  if (unhealthy.length > 0) return toActivating(findReplicaProblems(unhealthy), unhealthy.length, askedAt);

  // Take the time only now: the second query may hang on ZooKeeper while the tables already look writable.
  const writableAt = new Date().toISOString();
  return { state: "writable", found: "every replicated table works", times: { writableAt } };
}

function toActivating(
  problems: readonly HealthProblem[],
  pendingChecks: number,
  blockedAt: string,
): TableHealth {
  const found = problems.map((problem) => problem.found).join("; ");
  return { state: "activating", pendingChecks, found, times: { blockedAt } };
}

interface WaitLimits {
  /** The time without progress after which to give up. @default 120 s */
  readonly stallMs?: number;
  /** When to give up despite progress. @default never */
  readonly deadline?: Deadline;
}

/** Waits until the tables are writable, the host is down, or a limit is reached. @returns the last observation */
export async function waitForTables(
  context: HealthContext,
  { stallMs = STALL_TIMEOUT_MS, deadline }: WaitLimits = {},
): Promise<TableHealth> {
  const stallTimer = new StallTimer(stallMs);
  let lastBlockedAt: string | undefined;
  for (let intervalMs = POLL_INTERVAL_MS.first; ; intervalMs += 10) {
    const health = await observeTables(context);
    lastBlockedAt = health.times.blockedAt ?? lastBlockedAt;
    if (health.state === "activating") stallTimer.reportProgress(health.pendingChecks);

    const isSettled = health.state === "writable" || health.state === "host down";
    const isOutOfTime = stallTimer.hasExpired() || deadline?.remaining() === 0;
    if (isSettled || isOutOfTime) return { ...health, times: { ...health.times, blockedAt: lastBlockedAt } };
    await sleep(Math.min(intervalMs, POLL_INTERVAL_MS.longest));
  }
}

/** A timer that starts anew whenever fewer checks are pending than ever before. */
class StallTimer {
  readonly #timeoutMs: number;
  #deadline: Deadline;
  #fewestPending = Infinity;

  constructor(timeoutMs: number) {
    this.#timeoutMs = timeoutMs;
    this.#deadline = new Deadline(timeoutMs);
  }

  reportProgress(pendingChecks: number): void {
    if (pendingChecks >= this.#fewestPending) return;
    this.#fewestPending = pendingChecks;
    this.#deadline = new Deadline(this.#timeoutMs);
  }

  hasExpired(): boolean {
    return this.#deadline.remaining() === 0;
  }
}
