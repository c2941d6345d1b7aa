/**
 * How long replica servers serve while no meta runs: until their lease has run out. So clients do not notice if the
 * metas are away for a short time. A recovery has to wait until the leases have run out: a replica server that still
 * serves by the old metadata ignores the new one, or crashes.
 *
 * A lease begins with the last beacon that a meta acknowledged. The replica server gives it up one check before it runs
 * out. Source: Pegasus `failure_detector::check_all_records`.
 *
 * A replica server also needs time to find a meta that is back. It tries them in turn, and each that does not answer
 * costs two thirds of the beacon interval and one more second. Source: Pegasus
 * `slave_failure_detector_with_multimaster::end_ping`. Real servers with two metas kept their leases for 11.9 s each
 * time, and lost them after 12.7 s.
 */
import { z } from "zod";
import type { Host } from "../../host/contract";
import { getIniValue } from "../../editors/ini/parse-ini";
import { decodeText } from "../../editors/text";
import { askConfig } from "./ask-config";
import type { ReplicaServer } from "./read/nodes";

/** Values of the configuration that comes with Pegasus. The defaults in its code are shorter; longer ones are safe. */
const SHIPPED = {
  fd_lease_seconds: 20,
  fd_grace_seconds: 22,
  fd_beacon_interval_seconds: 3,
  fd_check_interval_seconds: 2,
} as const;
/** Settings of one replica server, in seconds. */
export type Lease = Readonly<Record<Key, number>> & {
  /** The server has not told them, so they are those of a meta. @default false */
  readonly isAssumed?: boolean;
};
type Key = keyof typeof SHIPPED;
const KEYS = Object.keys(SHIPPED) as readonly Key[];

export const leaseSchema = z.record(z.enum(KEYS), z.number());

/** How long a replica server waits before it tries the next meta. */
const NEXT_META_SECONDS = 1;

/** A check may be late on a busy server, which then stops its replicas one by one. */
const LATE_SECONDS = 1;

/** Seconds since the last meta stopped. */
export interface WithoutMeta {
  /** No replica server stops serving if a meta leads again by then. By default 9 with two metas, and 6 with three. */
  readonly servesFor: number;
  /** By then every replica server has stopped serving. By default 23. */
  readonly stoppedAfter: number;
  /** Whether a replica server has not told its settings. @default false */
  readonly isAssumed?: boolean;
}

/**
 * @param leases of the replica servers; without any, the defaults are used
 * @param metas how many meta servers the cluster has
 */
export function withoutMeta(leases: readonly Lease[], metas: number): WithoutMeta {
  const known: readonly Lease[] = leases.length > 0 ? leases : [SHIPPED];
  const shortest = known.map((lease) => {
    const beacon = lease.fd_beacon_interval_seconds;
    const search = metas * ((2 * beacon) / 3 + NEXT_META_SECONDS);
    return lease.fd_lease_seconds - lease.fd_check_interval_seconds - beacon - search;
  });
  // Whatever a server's own lease is, Pegasus requires it to be shorter than the metas' grace period.
  const longest = known.map(
    (lease) =>
      Math.max(lease.fd_lease_seconds, lease.isAssumed ? lease.fd_grace_seconds : 0) +
      lease.fd_check_interval_seconds,
  );
  return {
    servesFor: Math.max(0, Math.floor(Math.min(...shortest))),
    stoppedAfter: Math.ceil(Math.max(...longest) + LATE_SECONDS),
    isAssumed: known.some(({ isAssumed }) => isAssumed) || undefined,
  };
}

/** Reads them from a config.ini, which metas and replica servers usually share. Without one, the defaults are used. */
export function leaseIn(config: Buffer | undefined): Lease {
  if (!config) return SHIPPED;
  const { text } = decodeText(config);
  return leaseFrom((key) => getIniValue(text, "replication", key), SHIPPED);
}

/**
 * Asks each live replica server for the values that it runs with.
 * @param through a host that can connect to them
 * @param otherwise what is used for a server that does not tell them, such as one before Pegasus 2.5
 */
export async function observeLeases(
  through: Host,
  nodes: readonly ReplicaServer[],
  otherwise: Lease,
): Promise<Lease[]> {
  const servers = nodes.flatMap(({ address, alive }) => {
    const [, host, port] = /^(.*):(\d+)$/.exec(address) ?? [];
    return alive && host !== undefined ? [{ host, port: Number(port) }] : [];
  });
  return Promise.all(
    servers.map(async ({ host, port }) => {
      const values = await Promise.all(
        KEYS.map(async (key) => [key, await askConfig({ host: through, port, address: host }, key)] as const),
      );
      const told = new Map(values);
      const lease = leaseFrom((key) => told.get(key), otherwise);
      return told.get("fd_lease_seconds") === undefined ? { ...lease, isAssumed: true } : lease;
    }),
  );
}

function leaseFrom(valueOf: (key: Key) => string | undefined, otherwise: Lease): Lease {
  const read = (key: Key) => {
    const value = Number(valueOf(key) || otherwise[key]);
    return [key, Number.isFinite(value) ? value : otherwise[key]] as const;
  };
  return Object.fromEntries(KEYS.map(read)) as Record<Key, number>;
}
