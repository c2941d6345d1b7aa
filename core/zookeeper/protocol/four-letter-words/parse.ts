/**
 * Parses the answers to four-letter words. The parsers know the formats of 3.4.14 and 3.7.1, with and without the
 * Prometheus provider (`org.apache.zookeeper.server.command`; in 3.4 `NIOServerCnxn`).
 *
 * Unknown lines are ignored. A missing value is undefined and never 0, so that callers notice it.
 */
import { normalizeAddress } from "../../../host/host-and-port";

export type Mode = "leader" | "follower" | "observer" | "standalone" | "read-only";

export interface Srvr {
  /** For example `3.4.14`; undefined when the line is missing. */
  readonly version: string | undefined;
  readonly mode: Mode | undefined;
  readonly zxid: bigint | undefined;
  readonly nodeCount: number | undefined;
  readonly connections: number | undefined;
}

export function parseSrvr(text: string): Srvr {
  const lines = parseFields(text, /^([^:]+):\s*(.*)$/);
  const zxid = /^0x([0-9a-f]+)$/i.exec(lines.get("Zxid") ?? "");
  return {
    version: lines.get("Zookeeper version")?.match(/^\d+\.\d+\.\d+(?:-(?:alpha|beta|rc\d*))?/)?.[0],
    mode: parseMode(lines.get("Mode")),
    zxid: zxid ? BigInt(`0x${zxid[1]}`) : undefined,
    nodeCount: parseCount(lines.get("Node count")),
    connections: parseCount(lines.get("Connections")),
  };
}

export interface Mntr {
  /** Bytes, as estimated by the server. */
  readonly approximateDataSize: number | undefined;
  /** The number of followers, which only the leader reports. */
  readonly followers: number | undefined;
  readonly syncedFollowers: number | undefined;
  /** The number of voters. 3.5 and later. */
  readonly quorumSize: number | undefined;
  /** The number of digest mismatches. Only 3.6 and later report it, so undefined does not mean 0. */
  readonly digestMismatches: number | undefined;
}

export function parseMntr(text: string): Mntr {
  const lines = parseFields(text, /^(zk_\w+)\s+(.*)$/);
  const readMetric = (key: string) => parseCount(lines.get(key));
  return {
    approximateDataSize: readMetric("zk_approximate_data_size"),
    followers: readMetric("zk_learners") ?? readMetric("zk_followers"),
    syncedFollowers: readMetric("zk_synced_followers"),
    quorumSize: readMetric("zk_quorum_size"),
    digestMismatches: readMetric("zk_digest_mismatches_count"),
  };
}

export interface Client {
  readonly address: string;
  readonly port: number;
  /**
   * The session id as a signed number, as in transactions. Undefined for a connection without a session, such as our
   * own.
   */
  readonly sessionId: bigint | undefined;
  /** The session timeout in milliseconds. */
  readonly timeout: number | undefined;
}

/** Parses one client per line: ` /10.0.0.1:53124[1](queued=0,recved=12,sent=12,sid=0x1…,lop=PING,est=…,to=30000,…)`. */
export function parseCons(text: string): Client[] {
  return text.split("\n").flatMap((line) => {
    const found = /^\s*\/?(\S+):(\d+)\[\d+\]\((.*)\)\s*$/.exec(line);
    if (!found) return [];
    const [, address = "", port = "", inside = ""] = found;
    const fields = parseFields(inside.replaceAll(",", "\n"), /^(\w+)=(.*)$/);
    const sid = /^0x[0-9a-f]+$/i.exec(fields.get("sid") ?? "")?.[0];
    return [
      {
        address: normalizeAddress(address.replace(/^.*\/|[[\]]/g, "")),
        port: Number(port),
        sessionId: sid === undefined ? undefined : BigInt.asIntN(64, BigInt(sid)),
        timeout: parseCount(fields.get("to")),
      },
    ];
  });
}

const MODES: readonly Mode[] = ["leader", "follower", "observer", "standalone", "read-only"];

function parseMode(text: string | undefined): Mode | undefined {
  return MODES.find((mode) => mode === text?.trim());
}

function parseFields(text: string, pattern: RegExp): Map<string, string> {
  const found = text.split("\n").flatMap((line) => {
    const match = pattern.exec(line.trimEnd());
    return match ? [[match[1] ?? "", (match[2] ?? "").trim()] as const] : [];
  });
  return new Map(found);
}

/** Parses a non-negative count, which the Prometheus provider prints as `7.0`. */
function parseCount(text: string | undefined): number | undefined {
  const count = /^\d+(\.\d+)?([eE][+-]?\d+)?$/.test(text ?? "") ? Number(text) : NaN;
  return Number.isFinite(count) ? count : undefined;
}
