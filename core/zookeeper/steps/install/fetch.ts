/** Copies a release's archive to a host and checks its SHA-512 there. Nothing is unpacked before that. */
import { createReadStream } from "node:fs";
import { abbreviateUrls } from "../../../arguments/secrets";
import { Refusal } from "../../../engine/errors";
import type { Observation, Step } from "../../../engine/step";
import type { Host } from "../../../host/contract";
import { pathExists } from "../../../host/exists";
import { resolveLocalPath } from "../../../host/local-path";
import { makeDirectories, removePath } from "../../../host/safe-paths";
import { getReleaseDirectory, type EnsembleArgs } from "../../config/args";
import { defineInstallStep } from "./define";
import { downloadArchive } from "./download";
import { getArchivePath, isUnpacked } from "./release";

export function fetchStep(installed: EnsembleArgs, name: string): Step {
  return fetchRelease.step({ installed }, { id: `fetch ${name}`, host: name, params: {} });
}

export const fetchRelease = defineInstallStep({
  kind: "zk.fetch",
  role: "prepare",
  describe({ installed }) {
    const { url, path } = installed.distribution;
    return {
      action: `${url === undefined ? `receive ${path}` : `fetch ${abbreviateUrls(url)}`}, check its SHA-512`,
    };
  },
  async observe({ host, installed, applied }) {
    // `apply` ends by checking the archive.
    if (applied) return { done: true, found: `SHA-512 ${installed.distribution.sha512.toLowerCase()}` };
    const home = getReleaseDirectory(installed);
    const [hasRelease, hasArchive] = await Promise.all([
      isUnpacked(host, home),
      pathExists(host, getArchivePath(installed)),
    ]);
    if (hasRelease) return { done: true, found: `${home} is there` };
    return hasArchive ? observeArchive(host, installed) : { done: false, found: "no archive" };
  },
  async apply({ host, installed }) {
    const { url, path = "", sha512 } = installed.distribution;
    const archive = getArchivePath(installed);
    await makeDirectories(host, [installed.installDir]);
    if (url !== undefined) await downloadArchive(host, url, archive);
    else await host.writeStream(archive, createReadStream(resolveLocalPath(path)), { mode: "0600" });
    const observation = await observeArchive(host, installed);
    if (observation.done) return;
    await removePath(host, archive);
    throw new Refusal([
      {
        code: "release-checksum-differs",
        where: `${host.name}: ${url === undefined ? path : abbreviateUrls(url)}`,
        found: observation.found,
        expected: `SHA-512 ${sha512.toLowerCase()}`,
        fix: "Compare distribution.sha512 with the .sha512 file published beside the release. Nothing was installed.",
      },
    ]);
  },
});

async function observeArchive(host: Host, installed: EnsembleArgs): Promise<Observation<never>> {
  const { code, stdout } = await host.run(["sha512sum", getArchivePath(installed)], {
    accept: "any",
    timeoutMs: 120_000,
  });
  if (code !== 0) return { done: false, found: "no archive" };
  const found = stdout.trim().split(/\s+/)[0] ?? "";
  return { done: found === installed.distribution.sha512.toLowerCase(), found: `SHA-512 ${found}` };
}
