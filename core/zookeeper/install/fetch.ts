/** Copies a release's archive to a host and checks its SHA-512 there. Nothing is unpacked before that. */
import { createReadStream } from "node:fs";
import { Refusal } from "../../engine/errors";
import type { Observation, Step } from "../../engine/step";
import { defineStep } from "../define-step";
import type { HostAccess } from "../../transports/contract";
import { localPath } from "../../transports/local-path";
import { homeOf, type EnsembleArgs } from "../args";
import { archiveOf, isUnpacked } from "./release";

interface Args {
  /** Where the host downloads it from. */
  readonly url?: string;
  /** Or a file on the machine that runs Pulumi. */
  readonly path?: string;
  readonly sha512: string;
  readonly installDir: string;
  /** Where it will be unpacked. */
  readonly home: string;
  readonly archive: string;
}

const FETCH_TIMEOUT_MS = 600_000;

export function fetchStep(desired: EnsembleArgs, name: string): Step {
  const { url, path, sha512 } = desired.distribution;
  return fetchRelease.step({
    id: `fetch ${name}`,
    host: name,
    args: {
      url,
      path,
      sha512: sha512.toLowerCase(),
      installDir: desired.installDir,
      home: homeOf(desired),
      archive: archiveOf(desired),
    },
    says: `${url === undefined ? `receive ${path}` : `fetch ${url}`}, check its SHA-512`,
  });
}

export const fetchRelease = defineStep<Args>({
  kind: "zk.fetch",
  async observe({ host, args }) {
    if (await isUnpacked(host, args.home)) return { done: true, found: `${args.home} is there` };
    return archiveIs(host, args);
  },
  async apply({ host, args }) {
    const { url, path = "", sha512, archive } = args;
    await host.run(["mkdir", "-p", args.installDir]);
    if (url !== undefined) await download(host, url, archive);
    else await host.writeStream(archive, createReadStream(localPath(path)), { mode: "0600" });
    const observation = await archiveIs(host, args);
    if (observation.done) return;
    await host.run(["rm", "-f", archive]);
    throw new Refusal([
      {
        where: `${host.name}: ${url ?? path}`,
        found: observation.found,
        expected: `SHA-512 ${sha512}`,
        fix: "Compare distribution.sha512 with the .sha512 file published beside the release. Nothing was installed.",
      },
    ]);
  },
});

async function download(host: HostAccess, url: string, archive: string): Promise<void> {
  const text = `
    if command -v curl >/dev/null; then exec curl -fsSL --retry 3 -o "$2" -- "$1"
    elif command -v wget >/dev/null; then exec wget -q -O "$2" -- "$1"
    else echo "neither curl nor wget is installed: give distribution.path instead of url" >&2; exit 1; fi`;
  await host.script(text, [url, archive], { timeoutMs: FETCH_TIMEOUT_MS });
}

async function archiveIs(host: HostAccess, { archive, sha512 }: Args): Promise<Observation<never>> {
  const { code, stdout } = await host.run(["sha512sum", archive], { accept: "any", timeoutMs: 120_000 });
  if (code !== 0) return { done: false, found: "no archive" };
  const found = stdout.trim().split(/\s+/)[0] ?? "";
  return { done: found === sha512, found: `SHA-512 ${found}` };
}
