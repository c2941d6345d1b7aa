/** Copies a release's archive to a host and checks its SHA-512 there. Nothing is unpacked before that. */
import { createReadStream } from "node:fs";
import { z } from "zod";
import { Refusal } from "../../engine/errors";
import type { Observation, Step } from "../../engine/step";
import type { Host } from "../../transports/contract";
import { localPath } from "../../transports/local-path";
import { homeOf, type EnsembleArgs } from "../args";
import { defineInstallStep } from "./define";
import { archiveOf, isUnpacked } from "./release";

const FETCH_TIMEOUT_MS = 600_000;

export function fetchStep(installed: EnsembleArgs, name: string): Step {
  return fetchRelease.step({ installed }, { id: `fetch ${name}`, host: name, params: {} });
}

export const fetchRelease = defineInstallStep({
  kind: "zk.fetch",
  role: "prepare",
  params: z.object({}),
  describe({ installed }) {
    const { url, path } = installed.distribution;
    return { action: `${url === undefined ? `receive ${path}` : `fetch ${url}`}, check its SHA-512` };
  },
  async observe({ host, installed }) {
    const home = homeOf(installed);
    if (await isUnpacked(host, home)) return { done: true, found: `${home} is there` };
    return archiveIs(host, installed);
  },
  async apply({ host, installed }) {
    const { url, path = "", sha512 } = installed.distribution;
    const archive = archiveOf(installed);
    await host.run(["mkdir", "-p", installed.installDir]);
    if (url !== undefined) await download(host, url, archive);
    else await host.writeStream(archive, createReadStream(localPath(path)), { mode: "0600" });
    const observation = await archiveIs(host, installed);
    if (observation.done) return;
    await host.run(["rm", "-f", archive]);
    throw new Refusal([
      {
        code: "release-checksum-differs",
        where: `${host.name}: ${url ?? path}`,
        found: observation.found,
        expected: `SHA-512 ${sha512.toLowerCase()}`,
        fix: "Compare distribution.sha512 with the .sha512 file published beside the release. Nothing was installed.",
      },
    ]);
  },
});

async function download(host: Host, url: string, archive: string): Promise<void> {
  const text = `
    if command -v curl >/dev/null; then exec curl -fsSL --retry 3 -o "$2" -- "$1"
    elif command -v wget >/dev/null; then exec wget -q -O "$2" -- "$1"
    else echo "neither curl nor wget is installed: give distribution.path instead of url" >&2; exit 1; fi`;
  await host.script(text, [url, archive], { timeoutMs: FETCH_TIMEOUT_MS });
}

async function archiveIs(host: Host, installed: EnsembleArgs): Promise<Observation<never>> {
  const { code, stdout } = await host.run(["sha512sum", archiveOf(installed)], {
    accept: "any",
    timeoutMs: 120_000,
  });
  if (code !== 0) return { done: false, found: "no archive" };
  const found = stdout.trim().split(/\s+/)[0] ?? "";
  return { done: found === installed.distribution.sha512.toLowerCase(), found: `SHA-512 ${found}` };
}
