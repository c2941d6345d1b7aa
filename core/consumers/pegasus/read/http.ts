/**
 * Interprets the HTTP answers of a meta server. The bodies have the same sections as the shell's answers, so the same
 * functions read them (`readApps`, `readNodes`, …).
 *
 * A meta that is not primary answers `/meta/*` with 307 and the primary's host name, or with no host name if it knows
 * no primary. Each process answers `/config` and `/version` itself. Status 200 alone does not mean success: the answer
 * for an unknown option is `ERR_OBJECT_NOT_FOUND: …` with status 200.
 *
 * Warning: `/meta/*` crashes a meta that has not finished its ZooKeeper start-up (segmentation fault). Only use it for
 * a meta that is known to lead or to follow. `/version` and `/config` are safe at any time.
 */
import { shortenToLine, UnreadableAnswer } from "./answer";
import { readText } from "./fields";
import { parseJsonObject, toRow } from "./sections";
import type { Reader } from "./shell";

/** An HTTP reply, with header names in lower case. */
export interface HttpReply {
  readonly status: number;
  readonly headers: Readonly<Record<string, string | undefined>>;
  readonly body: string;
}

export type MetaHttpAnswer<T> =
  | { readonly kind: "ok"; readonly value: T }
  /** Ask the primary instead. `address` is `host:port` as the meta names it, and `path` includes the query. */
  | { readonly kind: "redirect"; readonly address: string; readonly path: string }
  /** The meta does not currently know a primary. */
  | { readonly kind: "no-primary" }
  /** An HTTP error status, or an error code with status 200. */
  | { readonly kind: "error"; readonly status: number; readonly code?: string; readonly text: string }
  | { readonly kind: "unreadable"; readonly text: string };

export function parseMetaHttpReply<T>(reply: HttpReply, read: Reader<T>): MetaHttpAnswer<T> {
  if (reply.status === 307) return parseRedirect(reply);
  const code = /^(ERR_[A-Z_]+)\b/.exec(reply.body.trim())?.[1];
  if (reply.status !== 200 || code !== undefined) {
    return { kind: "error", status: reply.status, code, text: shortenToLine(reply.body) };
  }
  try {
    return { kind: "ok", value: read(reply.body) };
  } catch (error) {
    if (!(error instanceof UnreadableAnswer)) throw error;
    return { kind: "unreadable", text: error.text };
  }
}

/** An option as the queried process has loaded it. */
export interface ConfigOption {
  readonly name: string;
  readonly section: string;
  readonly type: string;
  readonly value: string;
}

/** Parses the body of `/config?name=<name>`, which reports the loaded value rather than the file's current value. */
export function readConfigOption(body: string): ConfigOption {
  const row = toRow(parseJsonObject(body), "option");
  return {
    name: readText(row, "name"),
    section: readText(row, "section"),
    type: readText(row, "type"),
    value: readText(row, "value"),
  };
}

function parseRedirect(reply: HttpReply): MetaHttpAnswer<never> {
  const location = reply.headers["location"];
  if (location === undefined) return { kind: "unreadable", text: "307 without a Location" };
  // Not parsed as a URL: a meta without a leader sends `http://invalid host_port/…`.
  const match = /^http:\/\/([^/]+)(\/.*)$/.exec(location);
  const [, address, path] = match ?? [];
  if (address === undefined || path === undefined)
    return { kind: "unreadable", text: `Location: ${shortenToLine(location)}` };
  if (address.startsWith("invalid ")) return { kind: "no-primary" };
  return { kind: "redirect", address, path };
}
