/**
 * Parses, formats and compares the public keys of SSH hosts. The logins use these to make sure that the right host answers, before
 * they send any password. `host-key-errors.ts` has the messages for a missing or wrong key.
 */
import { createHash } from "node:crypto";
import type { ServerHostKeyAlgorithm } from "ssh2";

export interface HostKey {
  /** For example `ssh-ed25519`. */
  readonly type: string;
  /** The key in SSH's wire form. */
  readonly blob: Buffer;
}

/** Reads `ssh-ed25519 AAAA… comment`; undefined when the text is not such a key. */
export function parseHostKey(text: string): HostKey | undefined {
  const [type, base64] = text.trim().split(/\s+/);
  if (!type || !base64 || !/^[A-Za-z0-9+/]+={0,2}$/.test(base64)) return undefined;
  const blob = Buffer.from(base64, "base64");
  return readKeyType(blob) === type ? { type, blob } : undefined;
}

/** Writes a key as {@link parseHostKey} reads it. */
export function formatHostKey(blob: Buffer): string {
  return `${readKeyType(blob)} ${blob.toString("base64")}`;
}

/** Formats a key's fingerprint as `ssh-keygen -l` does: `SHA256:…`. */
export function formatFingerprint(blob: Buffer): string {
  return `SHA256:${createHash("sha256").update(blob).digest("base64").replace(/=+$/, "")}`;
}

/** Compares two keys as {@link parseHostKey} reads them, without their comments. */
export function isSameHostKey(first = "", second = ""): boolean {
  const [a, b] = [parseHostKey(first), parseHostKey(second)];
  return a !== undefined && b !== undefined && a.blob.equals(b.blob);
}

/** A key in wire form begins with its type, as a string with a 32-bit length. */
export function readKeyType(blob: Buffer): string {
  if (blob.length < 4) return "";
  return blob.toString("latin1", 4, 4 + blob.readUInt32BE(0));
}

/**
 * The host key algorithms to offer. The algorithm of the expected key comes first. Otherwise a server with several keys
 * would show another key. The other algorithms are offered too, so that a wrong key can be shown to the user.
 */
export function listHostKeyAlgorithms(hostKey: string | undefined): ServerHostKeyAlgorithm[] {
  const type = hostKey === undefined ? undefined : parseHostKey(hostKey)?.type;
  const preferred = ALGORITHMS.filter(
    (algorithm) => algorithm === type || (type === "ssh-rsa" && algorithm.startsWith("rsa-")),
  );
  return [...preferred, ...ALGORITHMS.filter((algorithm) => !preferred.includes(algorithm))];
}

const ALGORITHMS: readonly ServerHostKeyAlgorithm[] = [
  "ssh-ed25519",
  "ecdsa-sha2-nistp256",
  "ecdsa-sha2-nistp384",
  "ecdsa-sha2-nistp521",
  "rsa-sha2-512",
  "rsa-sha2-256",
  "ssh-rsa",
];
