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
  /** The whole version line, with the commit and the build date. */
  readonly build: string | undefined;
  readonly mode: Mode | undefined;
  readonly zxid: bigint | undefined;
  readonly nodeCount: number | undefined;
  readonly connections: number | undefined;
  readonly outstanding: number | undefined;
  readonly received: number | undefined;
  readonly sent: number | undefined;
  /** Request latency in milliseconds. The average is an integer in 3.4 and has decimals from 3.6 on. */
  readonly latency: { readonly min: number; readonly avg: number; readonly max: number } | undefined;
}

export function parseSrvr(text: string): Srvr {
  const lines = parseFields(text, /^([^:]+):\s*(.*)$/);
  const build = lines.get("Zookeeper version");
  const latency = (lines.get("Latency min/avg/max") ?? "").split("/").map(Number);
  const [min, avg, max] = latency;
  const zxid = /^0x([0-9a-f]+)$/i.exec(lines.get("Zxid") ?? "");
  return {
    version: build?.match(/^\d+\.\d+\.\d+(?:-(?:alpha|beta|rc\d*))?/)?.[0],
    build,
    mode: parseMode(lines.get("Mode")),
    zxid: zxid ? BigInt(`0x${zxid[1]}`) : undefined,
    nodeCount: parseCount(lines.get("Node count")),
    connections: parseCount(lines.get("Connections")),
    outstanding: parseCount(lines.get("Outstanding")),
    received: parseCount(lines.get("Received")),
    sent: parseCount(lines.get("Sent")),
    latency: min === undefined || avg === undefined || max === undefined ? undefined : { min, avg, max },
  };
}

export interface Mntr {
  readonly version: string | undefined;
  readonly state: Mode | undefined;
  /** All numbers by their key, including NaN and fractions. The key of a quantile includes its braces. */
  readonly numbers: ReadonlyMap<string, number>;
  readonly znodeCount: number | undefined;
  readonly ephemeralsCount: number | undefined;
  /** Bytes, as estimated by the server. */
  readonly approximateDataSize: number | undefined;
  readonly outstandingRequests: number | undefined;
  readonly aliveConnections: number | undefined;
  /** The number of followers, which only the leader reports. */
  readonly followers: number | undefined;
  readonly syncedFollowers: number | undefined;
  /** The number of voters. 3.5 and later. */
  readonly quorumSize: number | undefined;
  /** The number of digest mismatches. Only 3.6 and later report it, so undefined does not mean 0. */
  readonly digestMismatches: number | undefined;
}

export function parseMntr(text: string): Mntr {
  const lines = parseFields(text, /^(zk_[^\t\s{]+(?:\{[^}]*\})?)\s+(.*)$/);
  const numbers = new Map<string, number>();
  for (const [key, value] of lines) {
    const number = parseNumber(value);
    if (number !== undefined) numbers.set(key, number);
  }
  const readMetric = (...keys: string[]) =>
    keys.map((key) => toNonNegativeFinite(numbers.get(key))).find((value) => value !== undefined);
  return {
    version: lines.get("zk_version")?.match(/^\d+\.\d+\.\d+/)?.[0],
    state: parseMode(lines.get("zk_server_state")),
    numbers,
    znodeCount: readMetric("zk_znode_count"),
    ephemeralsCount: readMetric("zk_ephemerals_count"),
    approximateDataSize: readMetric("zk_approximate_data_size"),
    outstandingRequests: readMetric("zk_outstanding_requests"),
    aliveConnections: readMetric("zk_num_alive_connections"),
    followers: readMetric("zk_learners", "zk_followers"),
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
  readonly queued: number | undefined;
  readonly received: number | undefined;
  readonly sent: number | undefined;
  /** The last operation: `PING`, `GETD`, … */
  readonly lastOperation: string | undefined;
  readonly lastZxid: bigint | undefined;
}

/** Parses one client per line: ` /10.0.0.1:53124[1](queued=0,recved=12,sent=12,sid=0x1…,lop=PING,est=…,to=30000,…)`. */
export function parseCons(text: string): Client[] {
  return text.split("\n").flatMap((line) => {
    const found = /^\s*\/?(\S+):(\d+)\[\d+\]\((.*)\)\s*$/.exec(line);
    if (!found) return [];
    const [, address = "", port = "", inside = ""] = found;
    const pairs = new Map(
      inside.split(",").map((pair) => [pair.split("=")[0] ?? "", pair.split("=")[1] ?? ""]),
    );
    const sid = parseHex(pairs.get("sid"));
    return [
      {
        address: normalizeAddress(address.replace(/^.*\/|[[\]]/g, "")),
        port: Number(port),
        sessionId: sid && BigInt.asIntN(64, sid),
        timeout: parseCount(pairs.get("to")),
        queued: parseCount(pairs.get("queued")),
        received: parseCount(pairs.get("recved")),
        sent: parseCount(pairs.get("sent")),
        lastOperation: pairs.get("lop"),
        lastZxid: parseHex(pairs.get("lzxid")),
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
  return text === undefined ? undefined : toNonNegativeFinite(parseNumber(text));
}

function parseNumber(text: string): number | undefined {
  if (text === "NaN") return NaN;
  return /^-?\d+(\.\d+)?([eE][+-]?\d+)?$/.test(text) ? Number(text) : undefined;
}

function toNonNegativeFinite(value: number | undefined): number | undefined {
  return value !== undefined && Number.isFinite(value) && value >= 0 ? value : undefined;
}

function parseHex(text: string | undefined): bigint | undefined {
  return text !== undefined && /^0x[0-9a-f]+$/i.test(text) ? BigInt(text) : undefined;
}
