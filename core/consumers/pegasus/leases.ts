/**
 * How long replica servers serve while no meta runs: until their lease has run out. So clients do not notice if the
 * metas are away for a short time. A recovery has to wait until the leases have run out: a replica server that still
 * serves by the old metadata ignores the new one, or crashes.
 *
 * A lease begins with the last beacon that a meta acknowledged. The replica server gives it up one check before it runs
 * out. Source: Pegasus `failure_detector::check_all_records`.
 */
import type { HostAccess } from "../../transports/contract";
import { getIniValue } from "../../editors/ini/parse-ini";
import { decodeText } from "../../editors/text";
import { askConfig } from "./ask-config";
import type { ReplicaServer } from "./read/nodes";

/** Values of the configuration that comes with Pegasus. The defaults in its code are shorter; longer ones are safe. */
const SHIPPED = {
  fd_lease_seconds: 20,
  fd_beacon_interval_seconds: 3,
  fd_check_interval_seconds: 2,
} as const;
/** Settings of one replica server, in seconds. */
export type Lease = Readonly<Record<keyof typeof SHIPPED, number>>;
const KEYS = Object.keys(SHIPPED) as readonly (keyof Lease)[];

/** A check may be late on a busy server, which then stops its replicas one by one. */
const LATE_SECONDS = 1;

/** Seconds since the last meta stopped. */
export interface WithoutMeta {
  /** Every replica server goes on serving for at least this long. By default 15. */
  readonly servesFor: number;
  /** By then every replica server has stopped serving. By default 23. */
  readonly stoppedAfter: number;
}

/** @param leases of the replica servers; without any, the defaults are used */
export function withoutMeta(leases: readonly Lease[] = []): WithoutMeta {
  const known = leases.length > 0 ? leases : [SHIPPED];
  const shortest = known.map(
    (lease) => lease.fd_lease_seconds - lease.fd_check_interval_seconds - lease.fd_beacon_interval_seconds,
  );
  const longest = known.map((lease) => lease.fd_lease_seconds + lease.fd_check_interval_seconds);
  return {
    servesFor: Math.max(0, Math.floor(Math.min(...shortest))),
    stoppedAfter: Math.ceil(Math.max(...longest) + LATE_SECONDS),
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
 * @param otherwise what is used for a server that does not answer
 */
export async function observeLeases(
  through: HostAccess,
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
      return leaseFrom((key) => new Map(values).get(key), otherwise);
    }),
  );
}

function leaseFrom(valueOf: (key: keyof Lease) => string | undefined, otherwise: Lease): Lease {
  const read = (key: keyof Lease) => {
    const value = Number(valueOf(key) || otherwise[key]);
    return [key, Number.isFinite(value) ? value : otherwise[key]] as const;
  };
  return Object.fromEntries(KEYS.map(read)) as Lease;
}
