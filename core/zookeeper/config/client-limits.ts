/**
 * Rates the server limits that clients notice, so that the limits of two servers can be compared: a client that works with one
 * server also works with a server whose ratings are at least as high.
 */
import { readInteger, type Settings } from "./setting-values";

/** Without a setting of their own, the session timeouts are these multiples of `tickTime`. */
const DEFAULT_TIMEOUT_TICKS = { minSessionTimeout: 2, maxSessionTimeout: 20 };

/**
 * For each limit, a function that rates how generous the server is, with ZooKeeper's defaults applied. A greater number is
 * always better for clients, which is why `minSessionTimeout` is negated.
 */
export const CLIENT_LIMITS: Readonly<Record<string, (settings: Settings) => number>> = {
  maxClientCnxns: (settings) => readConnectionLimit(settings, "maxClientCnxns"),
  maxCnxns: (settings) => readConnectionLimit(settings, "maxCnxns"),
  maxSessionTimeout: (settings) => readSessionTimeoutMs(settings, "maxSessionTimeout"),
  minSessionTimeout: (settings) => -readSessionTimeoutMs(settings, "minSessionTimeout"),
  "-Djute.maxbuffer": (settings) => readInteger(settings, "-Djute.maxbuffer"),
};

/** Returns Infinity for zero and negative values, because ZooKeeper enforces only a positive limit. */
function readConnectionLimit(settings: Settings, key: "maxClientCnxns" | "maxCnxns"): number {
  const limit = readInteger(settings, key);
  return limit > 0 ? limit : Infinity;
}

function readSessionTimeoutMs(settings: Settings, key: keyof typeof DEFAULT_TIMEOUT_TICKS): number {
  const timeoutMs = readInteger(settings, key);
  const isUnset = timeoutMs === -1;
  return isUnset ? DEFAULT_TIMEOUT_TICKS[key] * readInteger(settings, "tickTime") : timeoutMs;
}
