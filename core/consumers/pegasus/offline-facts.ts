/**
 * Supplies the facts about a Pegasus cluster for an offline plan, which is made without contacting any host. They are
 * placeholders. Only the time until the replica servers' leases have expired is real, if it was observed earlier, because
 * the plan shows how long a recovery waits for that. Pure.
 */
import { listHostNames } from "../../arguments/hosts";
import { getHostAddress } from "../../zookeeper/config/args";
import type { ConsumerMove } from "../driver";
import type { PegasusArgs } from "./args";
import { DEFAULT_META_PORT } from "./config";
import type { OfflineFacts, PegasusFacts, PegasusMove } from "./facts";
import { readUpdatedClusterRecord } from "./last-record";
import { computeLeaseWindow } from "./leases";
import { toShellLocation } from "./shell-location";

/** Returns the move with its observed facts or, if it has none, with offline facts. */
export function fillMissingFacts(move: ConsumerMove<PegasusArgs, PegasusFacts>): PegasusMove {
  const facts = move.facts ?? buildOfflineFacts(move.consumer, findEarlierLeaseSeconds(move));
  return { ...move, facts };
}

/** A record's `leaseSeconds` is the `leaseWindow.stoppedAfter` that was observed when the record was made. */
function findEarlierLeaseSeconds(move: ConsumerMove<PegasusArgs, PegasusFacts>): number | undefined {
  const { consumer, earlierFacts, past } = move;
  const record = earlierFacts?.record ?? (past && readUpdatedClusterRecord(consumer, past));
  return record?.leaseSeconds ?? earlierFacts?.leaseWindow.stoppedAfter;
}

/** @param leaseSeconds defaults to the value that follows from Pegasus's stock configuration */
export function buildOfflineFacts(consumer: PegasusArgs, leaseSeconds?: number): OfflineFacts {
  const endpoints = listHostNames(consumer.metas).map((name) => ({
    name,
    port: DEFAULT_META_PORT,
    names: [],
  }));
  const metas = endpoints.map((meta) => ({ ...meta, address: getHostAddress(consumer.metas, meta.name) }));
  const stockWindow = computeLeaseWindow([], metas.length);
  return {
    obtainedFrom: "offline",
    metas,
    shell: toShellLocation(consumer, endpoints),
    leaseWindow: { ...stockWindow, stoppedAfter: leaseSeconds ?? stockWindow.stoppedAfter },
    originHasNewest: true,
  };
}
