/**
 * Estimates the pause of ClickHouse's clients. A server never resumes its session: it opens a new one, and activates each
 * table again. An insert that is waiting continues only at its next retry. Pure.
 *
 * The ranges reach from idle, fast hosts to two cores that are shared with both ensembles. Check them with
 * `npm run bench -- switchover --tables N`.
 */
import type { SecondsRange } from "../../engine/interval";
import type { Move } from "./facts";
import { predictInsertDelaySeconds } from "./impact";
import { listServerFacts } from "./server-facts";
import { chooseTreatment, reloadsAllServers } from "./treatment";

const ACTIVATION_SECONDS_PER_TABLE = { low: 0.001, high: 0.03 };
/** From ZooKeeper's first confirmed write until the server has a new session, through the old addresses or a reload. */
const RECONNECTION_SECONDS = { forwarded: { low: 0, high: 3 }, repointed: { low: 0.5, high: 9 } };
/** The time for the retried insert itself. */
const INSERT_SECONDS = 1;

/**
 * @param outage for how long the servers are expected to be without ZooKeeper. Absent if that is unknown
 * @returns a phrase for the preview, such as `1 to 8 s in clickhouse`, or undefined if there is no estimate
 */
export function estimateClickHousePause(move: Move, outage?: SecondsRange): string | undefined {
  const { name } = move.consumer;
  const areTablesKnown = listServerFacts(move).some(({ tables }) => tables !== undefined);
  if (!areTablesKnown) return undefined;
  const isForwarded = chooseTreatment(move) === "serving";
  if (outage && reloadsAllServers(move)) {
    const { low, high } = estimateTotalSeconds(move, outage);
    const again = isForwarded ? ", again as each replica is repointed" : "";
    return `${low} to ${high} s in ${name}${again}`;
  }
  // No total can be given, because the outage is unknown, or includes the user's restart commands.
  if (!isForwarded) return undefined;
  const activation = estimateActivationSeconds(move);
  return `in ${name} until it is reconnected, plus up to ${Math.ceil(activation.high)} s for its tables`;
}

/** Adds up the outage, the reconnection, the activation of the tables and an insert's retry. Rounds outwards. */
function estimateTotalSeconds(move: Move, outage: SecondsRange): SecondsRange {
  const activation = estimateActivationSeconds(move);
  const reconnection = RECONNECTION_SECONDS[chooseTreatment(move) === "serving" ? "forwarded" : "repointed"];
  const low = outage.low + reconnection.low + activation.low;
  const readOnlySeconds = outage.high + reconnection.high + activation.high;
  // An insert that is waiting does not notice that its table is writable again until its next retry.
  const nextRetrySeconds = listServerFacts(move).map(({ impact }) =>
    impact ? predictInsertDelaySeconds(impact, readOnlySeconds) : 0,
  );
  const high = Math.ceil(Math.max(readOnlySeconds, ...nextRetrySeconds) + INSERT_SECONDS);
  const roundedLow = low < 1 ? Math.floor(low * 10) / 10 : Math.floor(low);
  return { low: roundedLow, high };
}

/** Estimates how long the server with the most tables needs to activate them. */
export function estimateActivationSeconds(move: Move): SecondsRange {
  const tableCount = Math.max(0, ...listServerFacts(move).map(({ tables = [] }) => tables.length));
  return {
    low: tableCount * ACTIVATION_SECONDS_PER_TABLE.low,
    high: tableCount * ACTIVATION_SECONDS_PER_TABLE.high,
  };
}
