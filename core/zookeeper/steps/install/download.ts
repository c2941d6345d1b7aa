/**
 * Lets a host download a release. The URL is a secret, so it travels on standard input, and the downloader's messages, which quote
 * it and the URLs that it redirects to, are abbreviated.
 */
import { abbreviateUrls } from "../../../arguments/secrets";
import { CommandFailed } from "../../../engine/errors";
import type { Host } from "../../../host/contract";
import { defineScript } from "../../../host/script";

const HEAD_TIMEOUT_MS = 120_000;
/** Enough for a mirror that throttles to 10 KB/s. The script itself gives up on a transfer that stalls. */
const ARCHIVE_TIMEOUT_MS = 3_600_000;

export const downloadHeadScript = defineScript<{ bytes: number }>(
  __dirname,
  "scripts/download-head.sh",
).returning((output) => ({
  head: Buffer.from(output.all("head").join(""), "base64"),
  error: output.all("error").at(-1),
}));

export const downloadArchiveScript = defineScript<{ destination: string }>(
  __dirname,
  "scripts/download-archive.sh",
);

/** @returns the first bytes, or none and the reason */
export async function downloadHead(
  host: Host,
  url: string,
  bytes: number,
): Promise<{ readonly head: Buffer; readonly error: string }> {
  const options = { ownChannel: true, timeoutMs: HEAD_TIMEOUT_MS, stdin: toInputLine(url) } as const;
  const { head, error = "an empty answer" } = await host.query(downloadHeadScript, { bytes }, options);
  return { head, error: abbreviateUrls(error) };
}

export async function downloadArchive(host: Host, url: string, destination: string): Promise<void> {
  const options = { timeoutMs: ARCHIVE_TIMEOUT_MS, stdin: toInputLine(url) };
  try {
    await host.exec(downloadArchiveScript, { destination }, options);
  } catch (error) {
    if (!(error instanceof CommandFailed)) throw error;
    const output = abbreviateUrls(error.output);
    throw new CommandFailed(host.name, downloadArchiveScript.name, { code: error.exitCode, output });
  }
}

/** Parsing escapes the blanks and line ends, and an `@` in the password. */
function toInputLine(url: string): string {
  return `${new URL(url).href}\n`;
}
